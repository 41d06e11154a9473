# shellcheck shell=bash
# `apt purge` with the answer to delete the data leaves nothing of ours, and a node can start again from nothing.

form_swarm peer docker
peer network create --driver overlay --opt encrypted secret
create_web_service --network secret
docker network create own
docker run --detach --network own --publish 8081:8080 --volume data:/data --memory 64m localhost/nginx
start_socket_proxy proxy 2000
eventually reaches_both "$machine_address"

# This unit of the machine's own refers to ours.
[ "$security" != selinux ] || machine systemctl disable enforce-selinux
check "apt remove says that containers still run" shows 'containers still run' apt remove swarm-orchestrator
check "their ports still answer" get "http://$machine_address:8081"

machine 'echo swarm-orchestrator swarm-orchestrator/delete-data boolean true | debconf-set-selections'
check "apt purge succeeds" apt purge swarm-orchestrator

patience=15 check "no process is left" eventually lacks 'swarm|nginx' machine ps -e -o comm,args
check "no link is left" prints 'eth0 eth1 lo' machine 'ls /sys/class/net | xargs'
check "no routing rule is left" prints 'local main default' machine "ip rule | awk '{ print \$NF }' | xargs"
check "no nftables table is left" lacks swarm machine nft list tables
check "no iptables rule is left" lacks '^-A .*(swarm|br-|DOCKER)' machine 'iptables-save; ip6tables-save'
[ "$security" != selinux ] || check "no interface is left in a zone of firewalld" lacks 'swarm|br-' machine firewall-cmd --get-active-zones
check "no cgroup is left" prints '' machine "find /sys/fs/cgroup -type d -name '*swarm*'"
# The data root itself may be a file system of the administrator's.
check "no mount is left" lacks ' /run/swarm| /var/lib/swarm/|nsfs|overlay' machine cat /proc/mounts
check "no unit is left" lacks 'swarm\.s' machine systemctl list-units --state=loaded,failed --no-legend
check "no file is left" prints '' machine "find /etc /run /var/lib /usr/bin /usr/lib/systemd \
  \( -path '*swarm*' -o -path /run/docker.sock -o -path '/var/lib/docker/*' \) ! -fstype xfs ! -name var-lib-swarm.mount -o -path '/var/lib/swarm/*'"

# Sets a node with an empty data root up, as far as a container on an overlay network.
runs_on_overlay() {
  eventually docker version &&
    import_images docker busybox &&
    form_swarm_of_one &&
    docker network create --driver overlay --attachable fresh &&
    docker run --rm --network fresh localhost/busybox true
}
install_package package.deb
machine systemctl enable --now swarm
check "after a new installation, overlay networks work" runs_on_overlay

docker swarm leave --force
machine 'systemctl stop swarm && find /var/lib/swarm -mindepth 1 -delete && systemctl start swarm'
check "after the data root was erased, overlay networks work" runs_on_overlay
