# shellcheck shell=bash
# After a takeover and the way back, removing the package leaves dockerd's networks and containers alone.

# With this driver, dockerd names cgroups as we do.
machine "mkdir -p /etc/docker && echo '{\"exec-opts\": [\"native.cgroupdriver=cgroupfs\"]}' >/etc/docker/daemon.json"
start_stock_engine
stock network create --subnet 172.30.0.0/24 shop
for container in web db; do
  stock run --detach --name $container --network shop --stop-signal KILL localhost/busybox
done
stock stop web db
machine systemctl stop docker.socket docker swarm
machine swarm takeover --yes
machine systemctl start swarm
eventually docker start web db
docker stop web db
machine systemctl stop swarm
machine swarm takeover --undo
machine systemctl start docker
eventually stock start web db
eventually stock exec web ping -c 1 db

apt remove swarm-orchestrator
check "after apt remove, dockerd's containers reach each other" stock exec web ping -c 1 db
machine 'echo swarm-orchestrator swarm-orchestrator/delete-data boolean true | debconf-set-selections'
apt purge swarm-orchestrator
check "after apt purge, they still do" stock exec web ping -c 1 db
check "our data is gone" machine test ! -e /var/lib/swarm
check "our bridge is gone" lacks swarm machine ls /sys/class/net
