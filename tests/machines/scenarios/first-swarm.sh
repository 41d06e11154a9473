# shellcheck shell=bash disable=SC2034
# `swarm setup` and `swarm upgrade` from a laptop whose user is not root: as root on Debian 12, and with sudo on Debian 13.

logins=("root@$machine_address" "admin@$companion_address")
# The machines share the host's processors, and checksum an unoptimised executable several times.
patience=300

on_both() {
  machine "$@" && with_machine fresh13 machine "$@"
}

firewall_rules() {
  machine ufw status verbose
  with_machine fresh13 machine 'firewall-cmd --list-all && firewall-cmd --permanent --list-all'
}

# Prints all that `swarm setup` may change.
settings() {
  firewall_rules
  on_both 'systemctl show --property MainPID,UnitFileState swarm; getent group docker
    stat --format "%n %i %Y" /usr/bin/swarm /usr/local/bin/docker /etc/swarm/daemon.json /var/log/dpkg.log'
  context node ls
  context service ls
  cat "$home"/.docker/config.json "$home"/.docker/contexts/meta/*/meta.json
}

reaches_both_tasks() {
  prints 'thirteen twelve' xargs < <(for _ in {1..20}; do get "http://$1:8080" 2>&1 || break; done | sort -u)
}

add_user
check "the servers have neither docker nor swarm" on_both '! command -v docker && ! command -v swarm'
check "ufw is on" shows 'Status: active' machine ufw status
check "firewalld is on" eventually prints running with_machine fresh13 machine firewall-cmd --state

check "swarm setup succeeds" logged as_user swarm setup "${logins[@]}" --package first/swarm.deb
for login in "${logins[@]}"; do
  check "$login still admits a new login" as_user ssh "$login" true
done
check "both firewalls are still on" prints $'Status: active\nrunning' \
  eval 'machine ufw status | sed -n 1p; with_machine fresh13 machine firewall-cmd --state'
check "the managers' port is closed to others" fails_with 'timed out' socat -u /dev/null "TCP:$machine_address:2377,connect-timeout=5"
check "the stock docker sees the swarm through the new context" eventually prints $'thirteen Ready \ntwelve Ready Leader' \
  context node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'
check "the user with sudo reaches the daemon too" prints thirteen context --host "ssh://${logins[1]}" info --format '{{.Name}}'

before=$(settings)
echo "$before"
check "a second run succeeds" logged as_user swarm setup "${logins[@]}" --package first/swarm.deb
check "it changes nothing" prints "$before" settings

# Only the manager gets the image.
mapfile -t changes < <(sed 's/^/--change=/' "$source_directory/files/nginx.instructions")
context import "${changes[@]}" - localhost/nginx <"$cache/software/$architecture/nginx.tar"
manager=context
create_service web --mode global --publish 8080:8080 --hostname '{{.Node.Hostname}}' localhost/nginx
check "a service runs on both nodes" eventually runs_on web thirteen twelve
for address in "$machine_address" "$companion_address"; do
  check "$address leads to both tasks" eventually reaches_both_tasks "$address"
done

make_next_package
tasks=$(context service ps --quiet web)
pause=0.5 start_load "$machine_address" "$companion_address"
check "swarm upgrade succeeds" logged as_user swarm upgrade --package next/swarm.deb
check_load "the upgrade"
# shellcheck disable=SC2016
check "both daemons run the new executable" prints "$next_checksum"$'\n'"$next_checksum" \
  on_both 'sha256sum </proc/$(systemctl show --property MainPID --value swarm)/exe'
check "no task was replaced" prints "$tasks" context service ps --quiet web

with_machine fresh13 reboot_machine
check "after a reboot, firewalld still admits the other node" eventually reaches_both_tasks "$companion_address"
