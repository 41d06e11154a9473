# shellcheck shell=bash
# A swarm of the machine and the peer, its services, and HTTP load on them.

# form_swarm MANAGER WORKER: each is `docker` or `peer`. Sets `manager`, which the functions below ask.
form_swarm() {
  local -A addresses=([docker]=$machine_address [peer]=$peer_address)
  manager=$1
  start_peer
  "$1" swarm init --advertise-addr "${addresses[$1]}"
  "$2" swarm join --token "$("$1" swarm join-token --quiet worker)" "${addresses[$1]}:2377"
  eventually prints $'Ready\nReady' "$manager" node ls --format '{{.Status}}'
}

# Makes the machine a swarm of its own.
form_swarm_of_one() {
  manager=docker
  docker swarm init --advertise-addr "$machine_address"
  eventually prints Ready docker node ls --format '{{.Status}}'
}

# create_service NAME ARGUMENT...
create_service() {
  "$manager" service create --detach --no-resolve-image --name "$@"
}

# runs_on SERVICE NODE...: the service has one running task on each of the nodes, and no other.
runs_on() {
  local tasks
  tasks=$("$manager" service ps --no-trunc --format '{{.Node}} {{.CurrentState}} {{.Error}}' "$1") || return
  echo "$tasks"
  [ "$(awk '$2 == "Running" { print $1 }' <<<"$tasks" | sort | xargs)" = "${*:2}" ]
}

# Creates the service `web` on port 8080, with one task on each node. A task answers with the name of its node.
# A node that was lost gets its task back.
create_web_service() {
  create_service web --replicas 2 --replicas-max-per-node 1 --publish 8080:8080 --hostname '{{.Node.Hostname}}' \
    --health-cmd 'wget -q -O /dev/null http://127.0.0.1:8080' --health-interval 10s --health-timeout 60s "$@" localhost/nginx
  eventually runs_on web machine peer
}

# reaches_both ADDRESS: the ingress port of `web` on this address leads to both tasks, and no request fails.
reaches_both() {
  local answers
  answers=$(for _ in {1..20}; do get "http://$1:8080" 2>&1 || break; done | sort -u | xargs)
  prints 'machine peer' echo "$answers"
}

# start_load ADDRESS...: sends requests to `port`, or 8080, of each address, each on a new connection, until `stop_load`.
# It waits for `pause`, or 0.1 s, after each.
start_load() {
  local address
  : >"$logs/$scenario.requests"
  touch /run/load
  clients=()
  for address in "$@"; do
    send_requests "$address" >>"$logs/$scenario.requests" &
    clients+=($!)
  done
  eventually grep -q ' answered ' "$logs/$scenario.requests"
}

send_requests() {
  local answer sent
  while [ -e /run/load ]; do
    printf -v sent '%(%T)T'
    if answer=$(get "http://$1:${port:-8080}" 2>&1); then
      echo "$sent $1 answered $answer"
    else
      echo "$sent $1 lost: $answer"
    fi
    sleep "${pause:-0.1}"
  done
}

stop_load() {
  rm /run/load
  wait "${clients[@]}"
  requests=$(wc -l <"$logs/$scenario.requests")
}

# check_load OCCASION: stops the load, and checks that every request was answered.
check_load() {
  stop_load
  check "$1: none of $requests requests is lost" lacks ' lost: ' cat "$logs/$scenario.requests"
}

# start_socket_proxy NAME PORT: a container that serves Docker's socket on a port, and so depends on it as Traefik does.
start_socket_proxy() {
  docker run --detach --name "$1" --publish "$2:8080" --user 0 --security-opt label=disable \
    --volume /var/run/docker.sock:/var/run/docker.sock localhost/nginx nginx -c /etc/nginx/socket-proxy.conf
  eventually prints OK get "http://$machine_address:$2/_ping"
}

# Starts the daemon of a package that was just installed, and runs a service on it.
check_first_service() {
  configure_node
  check "systemd starts the daemon" machine systemctl enable --now swarm
  eventually docker version
  import_images docker nginx
  form_swarm_of_one
  create_service web --publish 8080:8080 --hostname web localhost/nginx
  check "a service answers on its port" eventually prints web get "http://$machine_address:8080"
}
