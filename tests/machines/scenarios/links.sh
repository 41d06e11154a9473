# shellcheck shell=bash
# Encrypted links with the machine's own WireGuard: a switch under requests, its speed, and both sides of a NAT.

gateway_address=192.168.99.106
megabytes=50

encrypt() {
  "$state/peer-package/usr/bin/swarm" network encrypt --host unix:///run/peer/api.sock "$1"
}

# Prints the median rate of five downloads from the machine to the peer, in Mbit/s.
rate() {
  local address start
  address=$(inspect source .NetworkSettings.Networks.net.IPAddress)
  for _ in {1..5}; do
    start=${EPOCHREALTIME/./}
    peer exec sink wget -q -O /dev/null "http://$address/file"
    echo $((megabytes * 8000000 / (${EPOCHREALTIME/./} - start)))
  done | sort -n | sed -n 3p
}

uses_kernel() {
  # shellcheck disable=SC2016
  shows wireguard0 machine sh -c 'nsenter --net="$(find /run/swarm -name wireguard.netns)" ip link show type wireguard'
}

form_swarm peer docker
peer network create --driver overlay --attachable net
create_web_service
docker run --detach --name source --network net localhost/busybox \
  sh -c "mkdir /www && dd if=/dev/zero of=/www/file bs=1000000 seek=$megabytes count=0 && httpd -f -h /www"
peer run --detach --name sink --network net localhost/busybox
eventually reaches_both "$peer_address"
eventually peer exec sink ping -c 1 source
plain=$(rate)

start_load "$peer_address" "$machine_address"
check "the swarm encrypts all links" encrypt all
check "the machine uses its kernel's WireGuard" uses_kernel
check "the swarm returns to plain links" encrypt none
check "the swarm encrypts them again" encrypt all
check_load "three switches"
machine ufw insert 1 deny 4789/udp
check "the encrypted link needs no plain VXLAN" reaches_both "$machine_address"
report "        TCP from the machine: $plain Mbit/s on a plain link, and $(rate) on an encrypted one"

docker rm --force source
peer rm --force sink
docker swarm leave
peer swarm leave --force

# The command line for the node beyond the gateway.
far() {
  docker_at /run/far/api.sock "$@"
}

# place_far_node PREFIX INTERFACE: moves the far node to PREFIX.2, and lets the gateway translate what leaves on an interface.
place_far_node() {
  nsenter --net=/run/gateway/network sh -e <<END
ip address flush dev beyond
ip address add $1.1/24 dev beyond
nft 'flush ruleset; table ip nat { chain out { type nat hook postrouting priority srcnat; oifname $2 masquerade random; }; }'
END
  nsenter --net=/run/far/network ip -batch - <<END
address flush dev eth0
address add $1.2/24 dev eth0
route replace default via $1.1
END
}

# check_nat OCCASION MANAGER ADDRESS WORKER: only the manager has an address that the other node can call.
check_nat() {
  manager=$2
  "$2" swarm init --advertise-addr "$3"
  "$4" swarm join --token "$("$2" swarm join-token --quiet worker)" "$3:2377"
  create_service web --publish 8080:8080 --constraint node.role==worker --hostname hidden localhost/nginx
  check "$1: the manager reaches the worker's task" \
    eventually prints hidden nsenter --net=/run/gateway/network curl --disable --silent --max-time 5 "http://$3:8080"
  check "$1: it uses its kernel's WireGuard" uses_kernel
  "$4" swarm leave
  "$2" swarm leave --force
}

add_host gateway "$gateway_address"
start_daemon far 192.168.99.107
import_images far nginx
ip link delete far
nsenter --net=/run/gateway/network sh -e <<END
sysctl -qw net.ipv4.ip_forward=1
ip link add beyond up type veth peer name eth0 netns /run/far/network
END
nsenter --net=/run/far/network ip link set eth0 up

place_far_node 198.51.100 beyond
machine ip route add 198.51.100.0/24 via "$gateway_address"
check_nat "the machine behind a NAT" far 198.51.100.2 docker

# The machine and the gateway get public addresses. The machine advertises its second one.
place_far_node 10.77.0 eth0
machine ip address add 203.0.113.9/24 dev eth0
machine ip address add 203.0.113.1/24 dev eth0
machine ufw allow 4790/udp
nsenter --net=/run/gateway/network ip address add 203.0.113.2/24 dev eth0
check_nat "the machine in front of a NAT" docker 203.0.113.1 far
