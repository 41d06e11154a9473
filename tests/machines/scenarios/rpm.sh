# shellcheck shell=bash
# The RPM package: installation, an upgrade and removal. Debian's rpm does not know the packages that it depends on.

restore_snapshot booted
machine 'cat >/var/tmp/package.rpm' <"$state/package.rpm"
check "rpm installs the package" machine rpm --install --nodeps /var/tmp/package.rpm
check "it starts nothing" fails_with inactive machine systemctl is-active swarm
check_first_service

containers=$(running_containers)
daemon=$(machine systemctl show --property MainPID --value swarm)
machine 'echo "{\"labels\": [\"rack=7\"]}" >/etc/swarm/daemon.json'
check "rpm replaces the package" machine rpm --reinstall --nodeps /var/tmp/package.rpm
check "that restarts the daemon" lacks "^($daemon|0)\$" machine systemctl show --property MainPID --value swarm
check "the settings stay" eventually prints '[rack=7]' docker info --format '{{.Labels}}'
check "the containers keep running" prints "$containers" running_containers

docker swarm leave --force
eventually prints '' docker ps --quiet
check "rpm removes the package" machine rpm --erase swarm-orchestrator
check "no process is left" eventually lacks 'swarm' machine ps -e -o comm
check "no nftables table is left" lacks 'swarm-(ingress|vxlan)|bridge-' machine nft list tables
check "the data stays" machine test -d /var/lib/swarm/volumes
