# shellcheck shell=bash
# Tasks on the machine, the peer and a stock engine: virtual IPs, ingress and encryption while the peer or the chief leads.

declare -A hosts=([docker]=machine [peer]=peer [stock]=stock [chief]=chief)
addresses=("$machine_address" "$peer_address" "$stock_address")
patience=400

# Prints the different answers to some requests, or the first error.
answers_at() {
  for _ in {1..30}; do get "http://$1" 2>&1 || break; done | sort -u | xargs
}

# answers_in ENGINE NETWORK SERVICE: the same through a virtual IP.
answers_in() {
  "$1" exec "$2-client" sh -c "for _ in \$(seq 24); do timeout 20 wget -q -O - http://$3:8080 || exit; done" | sort -u | xargs
}

check_paths() {
  local address engine
  for address in "${addresses[@]}"; do
    check "$1: ingress on $address leads to all nodes" eventually prints 'machine peer stock' answers_at "$address:80"
  done
  for engine in docker peer stock; do
    check "$1: a virtual IP leads from ${hosts[$engine]} to all nodes" \
      eventually prints 'machine peer stock' answers_in $engine plain web
  done
  for engine in docker stock; do
    check "$1: an encrypted network leads from ${hosts[$engine]} to both kinds" \
      eventually prints 'machine stock' answers_in $engine secret vault
  done
}

# Each client asks a virtual IP until `check_clients`.
clients_of_load=("peer plain web" "stock plain web" "docker secret vault" "stock secret vault")
start_clients() {
  local client engine network service
  for client in "${clients_of_load[@]}"; do
    read -r engine network service <<<"$client"
    $engine exec --detach "$network-client" sh -c "touch /tmp/load; while [ -e /tmp/load ]; do
      timeout 30 wget -q -O - http://$service:8080 || echo \"lost at \$(date +%T)\"; sleep 2; done >/tmp/answers 2>&1"
  done
  port=80 pause=0.5 start_load "${addresses[@]}"
}

check_clients() {
  local client engine network service
  check_load "$1: ingress"
  for client in "${clients_of_load[@]}"; do
    read -r engine network service <<<"$client"
    check "$1: ${hosts[$engine]} loses no request to $service" lacks 'lost|wget' \
      "$engine" exec "$network-client" sh -c 'rm /tmp/load && grep . /tmp/answers'
  done
}

# Replaces the tasks of `web` under load.
check_update() {
  start_clients
  "$manager" service update --detach --no-resolve-image --force web
  check "$1: an update completes" eventually prints completed "$manager" service inspect --format '{{.UpdateStatus.State}}' web
  check_clients "$1, during an update"
}

await_nodes() {
  eventually prints $'Ready\nReady\nReady\nReady' "$manager" node ls --format '{{.Status}}'
}

# replace_manager FROM TO: the only manager makes another node the only manager.
replace_manager() {
  local engine
  "$1" node promote "${hosts[$2]}"
  eventually prints reachable "$1" node inspect --format '{{.ManagerStatus.Reachability}}' "${hosts[$2]}"
  # A worker that knows only the old manager would be lost.
  for engine in docker stock; do
    eventually prints 2 $engine info --format '{{len .Swarm.RemoteManagers}}'
  done
  eventually "$2" node demote "${hosts[$1]}"
  manager=$2
  eventually prints true "$2" node inspect --format '{{.ManagerStatus.Leader}}' self
  await_nodes
}

# capture NAME FILTER: records the packets of the stock engine's interface until the scenario ends.
capture() {
  tcpdump -i stock -n -l --immediate-mode "$2" >"$logs/$scenario.$1" 2>/dev/null 3>&- &
}

# A stock engine starts many programs. With fixed addresses, the emulator need not translate them each time.
machine sysctl -w kernel.randomize_va_space=0
admit_stock_engines
start_stock_node
form_swarm peer docker
# An emulated engine may miss several heartbeats while it starts a task.
peer swarm update --dispatcher-heartbeat 2m
peer save localhost/busybox localhost/nginx | stock load
start_chief
token=$(peer swarm join-token --quiet worker)
stock swarm join --token "$token" "$peer_address:2377"
chief swarm join --availability drain --token "$token" "$peer_address:2377"
await_nodes

peer network create --driver overlay --attachable plain
peer network create --driver overlay --attachable --opt encrypted secret
vni=$(peer network inspect --format '{{index .Options "com.docker.network.driver.overlay.vxlanid_list"}}' secret)
capture plain "udp port 4789 and udp[12:4] >> 8 = $vni"
capture esp "esp and src $machine_address"

nginx=(--replicas-max-per-node 1 --hostname '{{.Node.Hostname}}')
# Without a health check, a new task would get requests before nginx listens. Each check takes an emulated engine seconds.
create_service web "${nginx[@]}" --replicas 3 --network plain --publish 80:8080 \
  --health-interval 40s --health-timeout 120s --health-cmd 'wget -q -O /dev/null http://127.0.0.1:8080' localhost/nginx
eventually runs_on web machine peer stock
create_service vault "${nginx[@]}" --replicas 2 --network secret --constraint node.hostname!=peer localhost/nginx
eventually runs_on vault machine stock
for engine in docker peer stock; do
  eventually $engine run --detach --security-opt label=disable --name plain-client --network plain localhost/busybox
  [ $engine = peer ] || $engine run --detach --security-opt label=disable --name secret-client --network secret localhost/busybox
done

check_paths "our leader"
check "tasks don't see the client's address" lacks "$server_address" answers_at "$peer_address:80/client"
check_update "our leader"

start_clients
replace_manager peer chief
check_paths "a stock leader"
check_clients "while a stock manager takes the lead"
check_update "a stock leader"
check "the stock manager closes no quiet session" lacks 'h2 protocol error' cat "$logs/$scenario.peer.log"
check "the stock manager waits for no plugin" lacks 'Unable to locate plugin' cat "$logs/$scenario.chief.log"

start_clients
machine systemctl kill --kill-whom main --signal KILL swarm
eventually docker version
replace_manager chief peer
check_paths "our leader again"
check_clients "while our manager takes the lead"

# downloads FROM TO: a large file crosses the encrypted network unchanged.
downloads() {
  local address
  address=$("$1" inspect --format '{{.NetworkSettings.Networks.secret.IPAddress}}' secret-client)
  "$1" exec secret-client sh -c 'mkdir /www && head -c 2000000 /dev/urandom >/www/file && httpd -h /www'
  prints "$("$1" exec secret-client sh -c 'md5sum </www/file')" \
    "$2" exec secret-client sh -c "timeout 120 wget -q -O - http://$address/file | md5sum"
}
check "a large encrypted download from the machine arrives intact" downloads docker stock
check "a large encrypted download from the stock engine arrives intact" downloads stock docker

vault_on_stock=$(stock inspect --format '{{.NetworkSettings.Networks.secret.IPAddress}}' secret-client)
machine ip xfrm state flush
check "without keys, the machine sends nothing" fails_with '' docker exec secret-client ping -c 2 -W 2 "$vault_on_stock"
# An emulated machine does not always answer a check in time.
network_check=("$state/peer-package/usr/bin/swarm" network check --host unix:///run/peer/api.sock)
check "the network check finds that" eventually fails_with 'a key for ESP' "${network_check[@]}"
check "the network check repairs that" eventually shows '4 of 4' "${network_check[@]}" --repair
check "the repair lets packets through again" docker exec secret-client ping -c 1 -W 20 "$vault_on_stock"
check "the encrypted network's packets are ESP" grep -q ESP "$logs/$scenario.esp"
check "none of them is in the clear" prints '' cat "$logs/$scenario.plain"

# Without its policy, the stock engine sends in the clear. The machine must not answer.
echoes() {
  docker exec secret-client awk '/^Icmp: [0-9]/ { print $2 }' /proc/net/snmp
}
# A new key gives it the policy back.
sends_in_the_clear() {
  machine ip -netns stock xfrm policy flush
  stock exec secret-client ping -c 2 -W 2 "$(inspect secret-client .NetworkSettings.Networks.secret.IPAddress)" || true
  grep -q VXLAN "$logs/$scenario.plain"
}
machine nft delete table inet swarm-esp
check "the machine restores its rules for ESP" eventually machine nft list table inet swarm-esp
before=$(echoes)
check "the stock engine sends in the clear" eventually sends_in_the_clear
check "the machine accepts nothing in the clear" prints "$before" echoes

peer service rm vault
stock rm --force plain-client secret-client
port=80 pause=0.5 start_load "$machine_address" "$peer_address"
peer node update --availability drain stock
eventually runs_on web machine peer
for engine in chief stock; do
  $engine swarm leave
  eventually peer node rm --force $engine
done
for address in "$machine_address" "$peer_address"; do
  check "without stock engines, tasks see the client of $address" eventually prints "$server_address" answers_at "$address:80/client"
done
check "port 7946 closes" eventually lacks 7946 machine ss --listening --numeric --tcp --udp
check "the keys for ESP are gone" eventually prints '' machine 'ip xfrm state; ip xfrm policy'
check_load "while the last stock engine goes"
