# shellcheck shell=bash
# From a Docker swarm to a site with HTTPS, alerts and backups, which then loses the machine with its database.
# The machine is 80 ms away from everything else, and loses 1 % of the packets that it sends.

patience=300
export STORE=http://$server_address:9000

laptop() {
  docker_at /run/laptop/api.sock "$@"
}

# The command line of the deployer.
ci() {
  timeout --foreground 300 docker --context ci "$@"
}

# swarm_on HOST ARGUMENT...
swarm_on() {
  DOCKER_HOST=unix:///run/$1/api.sock "$state/peer-package/usr/bin/swarm" "${@:2}"
}

deploy() {
  swarm_on laptop deploy --context ci --file "$source_directory/files/shop/compose.yaml"
}

# orders ADDRESS: the site's page at this node.
orders() {
  curl --disable --silent --show-error --fail --max-time 60 --cacert roots.pem --connect-to "::$1:" https://shop.test/cgi-bin/orders
}

move_far_away() {
  machine tc qdisc add dev eth0 root netem delay 80ms loss 1%
}

# On a busy host the command stops waiting, and the join continues.
join_machine() {
  docker swarm join --token "$(peer swarm join-token --quiet worker)" "$peer_address:2377" || true
  eventually prints active docker info --format '{{.Swarm.LocalNodeState}}'
}

mkdir -p /run/site "$DOCKER_CONFIG"
mount -t tmpfs tmpfs /run/site
mount -t tmpfs tmpfs "$DOCKER_CONFIG"
cd /run/site || exit
start_authority "$machine_address"
start_file_server
start_daemon laptop "$laptop_address"
import_images laptop busybox postgres

# The Docker swarm has a service with a secret, data and an update behind it.
machine sysctl -w kernel.randomize_va_space=0
[ "$security" != selinux ] || machine setenforce 0
admit_stock_engines
start_stock_engine
start_peer
move_far_away
manager=stock
stock swarm init --advertise-addr "$machine_address" --dispatcher-heartbeat 2m
eventually peer swarm join --token "$(stock swarm join-token --quiet worker)" "$machine_address:2377"
echo line | stock secret create line -
create_service diary --constraint node.hostname==machine --mount source=diary,target=/data --secret line --publish 8080:80 \
  --stop-signal KILL localhost/busybox sh -c 'cat /run/secrets/line >>/data/index.html; exec httpd -f -h /data'
eventually prints line get "http://$peer_address:8080"
stock service update --detach --force diary
eventually prints completed stock service inspect --format '{{.UpdateStatus.State}}' diary

check "the takeover succeeds" machine swarm takeover --swarm --yes --timeout 1500
check "the old service has its data" eventually prints $'line\nline\nline' get "http://$peer_address:8080"
[ "$security" != selinux ] || machine setenforce 1
docker service rm diary
docker swarm update --dispatcher-heartbeat 20s
docker node promote peer
eventually peer node demote machine
eventually prints false docker info --format '{{.Swarm.ControlAvailable}}'
manager=peer

swarm_on peer proxy enable --accept-terms --acme-directory "https://$server_address:14000/dir" --acme-ca authority.pem
swarm_on peer alert add ops --format text --url-file - <<<"$STORE/cgi-bin/append?alerts"
swarm_on peer user add ci --role deployer --stack shop --domain shop.test
command docker context import ci ci.dockercontext
check "the deployer deploys the Compose file" deploy
eventually ci exec shop_db.1 psql --command "create table orders as select 'teapot' as item"
check "the machine serves the site over HTTPS" eventually prints teapot orders "$machine_address"
check "the peer serves it too" eventually prints teapot orders "$peer_address"
check "the machine runs a proxy" runs_on swarm-proxy machine peer
check "the deployer makes a backup" ci service update --force --quiet shop_backup
check "the swarm is healthy" eventually swarm_on peer status

# A new machine gets the name and the address of the lost one.
restore_snapshot installed
move_far_away
check "an alert names the lost machine" eventually shows 'machine.* down' cat alerts
peer node rm machine
join_machine
check "the database does not start empty" eventually shows give-up ci service ps --no-trunc shop_db
check "the deployer restores the backup" ci service update --force --quiet shop_restore
ci service update --detach --label-add "$(ci service ps --no-trunc shop_restore | grep -o 'swarm.volumes.adopt=[a-z0-9]*')" shop_db
check "the new machine serves the site with its data" eventually prints teapot orders "$machine_address"
check "the next deployment succeeds" deploy
check "the data outlasts it" eventually prints teapot orders "$peer_address"
check "the swarm is healthy again" eventually swarm_on peer status
check "the alert is resolved" eventually shows 'RESOLVED.*machine' cat alerts
