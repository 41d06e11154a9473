# shellcheck shell=bash disable=SC2034
# A site's life on three fresh servers, from `swarm setup` to `swarm upgrade`. `files/operator` has the steps.

logins=("root@$machine_address" "admin@$companion_address" "root@$third_address")

equip_laptop() {
  add_user
  make_next_package
  cp -r "$source_directory"/{files/operator,lib/checks.sh,../../examples/visits} "$home"
  cp "$(command -v rclone)" "$home"/bin
  install -D -t "$home"/.docker/cli-plugins "$(command -v docker-compose)"
  cat >"$home"/settings <<END
logins=(${logins[*]}) addresses=(${logins[*]#*@}) own_address=$server_address interval=15 patience=300
END
  chown -R 4242:4242 "$home"
}

# operate STEP DESCRIPTION: each step needs the ones before it, so a failure ends the scenario.
operate() {
  check "$2" logged as_user ./operator "$1"
  ((failures == 0)) && return
  logged as_user ./operator describe
  exit 1
}

equip_laptop
as_user ./operator start_providers
operate set_up "swarm setup makes three managers with a proxy"
for archive in "$cache"/site-images/*.tar; do
  loads=()
  for login in "${logins[@]}"; do
    context --host "ssh://$login" load <"$archive" &
    loads+=($!)
  done
  wait "${loads[@]}"
done
operate deploy "the Compose project answers over HTTPS on all nodes"
operate protect "it gets a backup, a standby and alerts"
operate release_badly "a bad release fails, and costs no request"
operate roll_back "a good release and its rollback cost no request"
operate drop_table "a dropped table comes back from a backup"
operate await_standby "the standby has all rows"
cut_power
operate fail_over "the site outlives the machine with its database, and alerts say so"
restore_power
operate take_back "the machine returns, and the alert is resolved"
operate upgrade "swarm upgrade costs no request and replaces no task"
