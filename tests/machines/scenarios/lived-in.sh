# shellcheck shell=bash
# A stock swarm with a random history is taken over and given back twice. The ingredients are those of `./dev chaos takeover`.

patience=600
functions=$source_directory/../e2e/suite/start/live_takeover/lived_in.sh
mapfile -t ingredients < <(grep -o '^add_[a-z_]*' "$functions")
RANDOM=1
port=8000

# An emulated dockerd needs seconds for each health check, so frequent ones would keep it from other work.
live() {
  machine "cd /srv && MANAGER=unix:///var/run/docker.sock SHOWS_IDS=yes HEALTH_INTERVAL=30s sh -ec '. ./lived_in.sh; $*'"
}

# add COUNT: draws from the ingredients that are left.
add() {
  local index
  for _ in $(seq "$1"); do
    index=$((RANDOM % ${#ingredients[@]}))
    port=$((port + 1))
    live "${ingredients[index]} app$port $port"
    ingredients=("${ingredients[@]:0:index}" "${ingredients[@]:index+1}")
  done
}

# describe FILE: what the machine says, and what this host gets from its published ports.
describe() {
  local said published
  said=$(live describe) || return
  sort <<<"$said" >"$1"
  for published in $(sed -n 's|^80/tcp -> 0.0.0.0:||p' <<<"$said" | sort); do
    get "http://$machine_address:$published/table" >>"$1" || return
  done
}

# change OCCASION [FLAG]
change() {
  live "write_rows $port"
  eventually describe "$logs/$scenario.before"
  check "$1 succeeds" machine swarm takeover --swarm --yes --timeout 1500 "${@:2}"
  eventually describe "$logs/$scenario.after"
  check "nothing differs after $1" diff "$logs/$scenario.before" "$logs/$scenario.after"
}

machine sysctl -w kernel.randomize_va_space=0
# One container uses a port on the address of its bridge.
machine ufw allow from 172.16.0.0/12
# Our daemon would keep an image that dockerd has never had.
docker rmi localhost/nginx
start_stock_engine
machine 'cat >/srv/lived_in.sh' <"$functions"
stock tag localhost/busybox 127.0.0.1:1/base:1
stock swarm init --advertise-addr "$machine_address" --dispatcher-heartbeat 2m

add 6
change "the first takeover"
add 2
change "the first way back" --undo
add 1
change "the second takeover"
add 1
change "the second way back" --undo
