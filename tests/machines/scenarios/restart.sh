# shellcheck shell=bash
# Containers and clients notice no restart, crash or upgrade of the daemon. Managers notice only the crash.

# Prints the states that the manager has given to nodes since the time.
node_states() {
  "$manager" events --since "$1" --until 0s --filter type=node --format '{{index .Actor.Attributes "state.new"}}'
}

daemon_process() {
  machine systemctl show --property MainPID --value swarm
}

# survives OCCASION COMMAND...: runs the command, which replaces the daemon, under load on both nodes.
survives() {
  local occasion=$1
  local containers tasks daemon start
  eventually runs_on web machine peer
  eventually reaches_both "$peer_address"
  containers=$(running_containers)
  tasks=$("$manager" service ps --quiet web | sort)
  daemon=$(daemon_process)
  start=$(date +%s)
  start_load "$machine_address" "$peer_address"

  "${@:2}"
  eventually lacks "^(0|$daemon)\$" daemon_process
  eventually prints active docker info --format '{{.Swarm.LocalNodeState}}'
  # A new task shows that the node has its session back, so the managers have decided about it.
  eventually "$manager" node ls
  create_service probe --constraint node.hostname==machine --stop-signal KILL localhost/busybox
  eventually runs_on probe machine
  "$manager" service rm probe
  eventually lacks probe docker ps --format '{{.Names}}'

  check_load "$occasion"
  check "$occasion: no container restarts" prints "$containers" running_containers
  check "$occasion: no task is replaced" prints "$tasks" eval "$manager service ps --quiet web | sort"
  # A crash announces nothing, and under emulation no daemon starts within the managers' 3 s.
  [ "$occasion" = "kill -9" ] || check "$occasion: no node is down" lacks down node_states "$start"
  check "$occasion: a container still reaches Docker's socket" prints OK get "http://$machine_address:2000/_ping"
}

form_swarm peer docker
create_web_service
start_socket_proxy proxy 2000

survives "restart" machine systemctl restart swarm
survives "kill -9" machine systemctl kill --signal KILL --kill-whom main swarm
survives "upgrade" install_package package.deb --reinstall

peer node promote machine
eventually prints true docker info --format '{{.Swarm.ControlAvailable}}'
eventually shows Reachable peer node ls
eventually peer node demote peer
eventually prints false peer info --format '{{.Swarm.ControlAvailable}}'
manager=docker
eventually shows Leader docker node ls
survives "upgrade of the only manager" install_package package.deb --reinstall
