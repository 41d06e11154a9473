# One address that is always on a living node. All nodes must be on one link, such as a switch or a VLAN.
# Write the address and the interface into keepalived.conf, and then run:
#   swarm deploy
name: address

services:
  keepalived:
    build: .
    command: [keepalived, --dont-fork, --log-console, --vrrp, --use-file, /etc/keepalived.conf]
    restart: always
    # It changes the addresses of its node, and sends VRRP and ARP there.
    network_mode: host
    cap_add: [NET_ADMIN, NET_RAW]
    volumes: ["./keepalived.conf:/etc/keepalived.conf:ro"]
    deploy:
      mode: global
