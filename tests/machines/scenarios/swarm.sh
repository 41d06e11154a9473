# shellcheck shell=bash
# A swarm of two, with the machine as its manager behind its firewall: overlay networks, ingress and scaling by load.

form_swarm docker peer
docker network create --driver overlay --attachable plain
docker network create --driver overlay --attachable --opt encrypted secret
create_web_service --network plain
create_service vault --mode global --network secret --hostname '{{.Node.Hostname}}' localhost/nginx
eventually runs_on vault machine peer
check "docker info has no warning about overlay networks" lacks overlay docker info --format '{{.Warnings}}'

check "ingress on the machine leads to both nodes" eventually reaches_both "$machine_address"
check "ingress on the peer leads to both nodes" eventually reaches_both "$peer_address"
check "nftables accepts the rules for gateways" lacks "be gateways" machine journalctl -u swarm

# answers ENGINE CONTAINER SERVICE: prints the nodes that answer on the service's virtual IP.
answers() {
  "$1" exec "$2" sh -c "for _ in \$(seq 16); do wget -q -O - http://$3:8080 || exit; done" | sort -u | xargs
}

# pings_each ENGINE CONTAINER SERVICE: all tasks answer packets that are larger than the network's MTU.
pings_each() {
  # shellcheck disable=SC2016
  prints 2 "$1" exec "$2" sh -c 'nslookup -type=a "tasks.$0." | awk "/^Address: / { print \$2 }" |
    while read -r address; do ping -c 1 -s 3000 "$address"; done | grep -c "1 packets received"' "$3"
}

for engine in docker peer; do
  place=${engine/docker/machine}
  # Debian's SELinux policy gives confined containers no raw sockets, which ping needs.
  $engine run --detach --security-opt label=disable --name plain-client --network plain localhost/busybox
  $engine run --detach --security-opt label=disable --name secret-client --network secret localhost/busybox
  check "a virtual IP leads from the $place to both nodes" eventually prints 'machine peer' answers $engine plain-client web
  check "large packets from the $place reach each task" pings_each $engine plain-client web
  check "an encrypted network leads from the $place to both nodes" eventually prints 'machine peer' answers $engine secret-client vault
  check "large encrypted packets from the $place reach each task" pings_each $engine secret-client vault
done
check "the network check agrees" shows '2 of 2' machine swarm network check --host unix:///run/swarm.sock
check "a container on one network can't find a service on another" fails_with 'bad address' \
  docker exec plain-client wget -q -O - http://vault:8080

# Prints how many packets the peer has received on the port of WireGuard.
encrypted_packets() {
  nsenter --net=/run/peer/network nft --json list counter ip count encrypted | jq '.nftables[1].counter.packets'
}
nsenter --net=/run/peer/network nft -f - <<END
table ip count {
  counter encrypted {}
  chain input { type filter hook input priority -300; ip saddr $machine_address udp dport 4790 counter name encrypted; }
}
END
answers peer secret-client vault || true
check "the encrypted network's packets go through WireGuard" between 5 100000 "$(encrypted_packets)"
# shellcheck disable=SC2016
check "the machine uses its kernel's WireGuard" shows wireguard0 \
  machine sh -c 'nsenter --net="$(find /run/swarm -name wireguard.netns)" ip link show type wireguard'

# downloads FROM TO: a large file crosses the encrypted network unchanged.
downloads() {
  local address
  address=$("$1" inspect --format '{{.NetworkSettings.Networks.secret.IPAddress}}' secret-client)
  "$1" exec secret-client sh -c 'mkdir /www && head -c 4000000 /dev/urandom >/www/file && httpd -h /www'
  prints "$("$1" exec secret-client sh -c 'md5sum </www/file')" \
    "$2" exec secret-client sh -c "timeout 60 wget -q -O - http://$address/file | md5sum"
}
check "a large encrypted download from the machine arrives intact" downloads docker peer
check "a large encrypted download from the peer arrives intact" downloads peer docker

case $security in
apparmor) machine ufw reload ;;
selinux) machine firewall-cmd --reload ;;
*) machine nft flush ruleset ;;
esac
# Under emulation, a reload may block the peer for so long that it counts as lost.
eventually runs_on web machine peer
check "ingress works after a reload of the firewall" eventually reaches_both "$machine_address"

docker service rm web vault

# Each of these services exceeds one target. Its tasks run in the machine, so the readings come from there.
scaled=(--constraint node.hostname==machine --label swarm.scale.max=2)
last_decision() {
  docker service inspect --format '{{.UpdateStatus.Message}}' "$1"
}
create_service busy "${scaled[@]}" --limit-cpu 0.05 --label swarm.scale.cpu=40% localhost/busybox sh -c 'while :; do :; done'
create_service large "${scaled[@]}" --label swarm.scale.memory=4M localhost/busybox \
  sh -c 'dd if=/dev/zero of=/dev/shm/ballast bs=1M count=16; exec sleep 100000'
create_service idle "${scaled[@]}" --label swarm.scale.memory=64M --label swarm.scale.cpu=0.5 localhost/busybox
create_service asked "${scaled[@]}" --label swarm.scale.requests=1 --publish 8080:8080 localhost/nginx
start_load "$peer_address"
check "a service scales by CPU" eventually shows 'from 1 to 2 replicas: CPU' last_decision busy
check "a service scales by memory" eventually shows 'from 1 to 2 replicas: [Mm]emory' last_decision large
check "a service scales by requests" eventually shows 'from 1 to 2 replicas' last_decision asked
stop_load
check "an idle service does not scale" runs_on idle machine
