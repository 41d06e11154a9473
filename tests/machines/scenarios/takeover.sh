# shellcheck shell=bash
# The only manager of a swarm changes from Debian's dockerd to our daemon and back, while clients use ingress and a virtual IP.

patience=300

# Like a load balancer, this turns to the peer if the machine refuses a connection.
balance() {
  local answer
  while [ -e /run/load ]; do
    answer=$(get "http://$machine_address:8080" 2>&1) || [[ $answer != 'curl: (7)'* ]] ||
      answer=$(get "http://$peer_address:8080" 2>&1) || true
    [[ $answer =~ ^(machine|peer)$ ]] && echo "answered $answer" || echo "$(date +%T) lost: $answer"
    sleep 0.1
  done
}

start_clients() {
  touch /run/load
  balance >"$logs/$scenario.requests" 3>&- &
  clients=($!)
  peer exec --detach client sh -c "touch /tmp/load; while [ -e /tmp/load ]; do
    timeout 30 wget -q -O - http://web:8080 || echo \"lost at \$(date +%T)\"; sleep 0.1; done >/tmp/answers 2>&1"
}

diary() {
  "$manager" exec "$("$manager" ps --quiet --filter name=diary)" cat /data/lines | xargs
}

tasks() {
  "$manager" service ps --quiet web diary | sort | xargs
}

# check_change OCCASION LINES
check_change() {
  check "$1: the node keeps its ID and its label" prints "$node_id 7" \
    "$manager" node inspect --format '{{.ID}} {{.Spec.Labels.rack}}' self
  check "$1: ingress on the machine leads to both nodes" eventually reaches_both "$machine_address"
  check "$1: ingress on the peer leads to both nodes" eventually reaches_both "$peer_address"
  check "$1: the volume has all lines" eventually prints "$2" diary
  check "$1: no task was replaced" prints "$tasks_before" tasks
  check "$1: the engine has its label" prints '[disk=ssd]' "$manager" info --format '{{.Labels}}'
  check "$1: the attached container reaches the service" eventually "$manager" exec proxy wget -q -O - http://web:8080
  check_load "$1: ingress"
  check "$1: no request to the virtual IP is lost" lacks 'lost|wget' peer exec client sh -c 'rm /tmp/load && grep . /tmp/answers'
}

# A stock engine starts many programs. With fixed addresses, the emulator need not translate them each time.
machine sysctl -w kernel.randomize_va_space=0
# Debian's policy denies dockerd what its own ingress needs.
[ "$security" != selinux ] || machine setenforce 0
admit_stock_engines
machine "echo 'DOCKER_OPTS=\"--label disk=ssd --bip 172.30.0.1/24\"' >>/etc/default/docker"
start_stock_engine
docker save localhost/nginx | stock load
start_peer
manager=stock
stock swarm init --advertise-addr "$machine_address" --dispatcher-heartbeat 2m
eventually peer swarm join --token "$(stock swarm join-token --quiet worker)" "$machine_address:2377"
node_id=$(stock info --format '{{.Swarm.NodeID}}')
stock node update --label-add rack=7 machine
stock network create --driver overlay --attachable plain
stock network create --driver overlay --opt encrypted --attachable secret
create_web_service --network plain --health-interval 20s
create_service diary --network secret --constraint "node.id==$node_id" --mount target=/data --stop-signal KILL \
  localhost/busybox sh -c 'echo line >>/data/lines; sleep 1d'
eventually peer run --detach --name client --network plain localhost/busybox
eventually reaches_both "$machine_address"
eventually prints line diary
stock run --detach --name proxy --network plain --stop-signal KILL localhost/busybox
tasks_before=$(tasks)

start_clients
check "the takeover succeeds" machine swarm takeover --swarm --yes --timeout 1500
manager=docker
check "our unit is enabled, and Docker's are masked" prints $'enabled\nmasked\nmasked' \
  machine 'systemctl is-enabled swarm docker docker.socket'
check "our daemon serves Docker's socket" prints swarm stock version --format '{{.Server.Platform.Name}}'
check_change "after the takeover" 'line line'

docker commit proxy localhost/later
docker run --detach --name later --stop-signal KILL localhost/later

start_clients
check "the way back succeeds" machine swarm takeover --swarm --undo --yes --timeout 1500
manager=stock
check "only Docker's units are enabled" prints $'disabled\nenabled\nenabled' \
  machine 'systemctl is-enabled swarm docker docker.socket'
check "a container from the time between runs with dockerd" stock exec later true
check_change "after the way back" 'line line line'
