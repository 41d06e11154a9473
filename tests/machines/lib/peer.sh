# shellcheck shell=bash
# Nodes that are not emulated, each in a network namespace beside the machine: the peer, which is our daemon, and the chief,
# which is this host's dockerd. They end with the scenario.

# The command line for the peer.
peer() {
  docker_at /run/peer/api.sock "$@"
}

# The command line for the chief.
chief() {
  docker_at /run/chief/api.sock "$@"
}

# add_host NAME ADDRESS: makes the namespace /run/NAME/network, and empties the directory for the host's data.
add_host() {
  rm -rf --one-file-system "${state:?}/$1"
  mkdir -p "/run/$1"
  mount -t tmpfs tmpfs "/run/$1"
  touch "/run/$1/network"
  unshare --net="/run/$1/network" true
  # The kernel removes the link of the last scenario's host in the background.
  ip link delete "$1" 2>/dev/null || true
  ip link add "$1" up master lan type veth peer name eth0 address "52:54:00:00:01:${2: -2}" netns "/run/$1/network"
  nsenter --net="/run/$1/network" ip -batch - <<END
link set lo up
link set eth0 up
address add $2/24 dev eth0
route add default via $server_address
END
}

# It serves only as a manager, since an emulated one misses its own deadlines. So it needs no IPVS.
start_chief() {
  add_host chief "$chief_address"
  echo '{}' >/run/chief/daemon.json
  unshare --uts nsenter --net=/run/chief/network sh -c 'hostname chief && exec "$@"' - \
    dockerd --host unix:///run/chief/api.sock --config-file /run/chief/daemon.json --data-root "$state/chief" \
    --exec-root /run/chief/exec --pidfile /run/chief/pid --storage-driver vfs --bridge none --iptables=false \
    &>"$logs/$scenario.chief.log" 3>&- &
  eventually chief version
}

# start_daemon NAME ADDRESS: our daemon on a host of its own.
start_daemon() {
  add_host "$1" "$2"
  unshare --uts nsenter --net="/run/$1/network" sh -c 'hostname "$0" && exec "$@"' "$1" \
    "$state/peer-package/usr/bin/swarm" daemon --host "unix:///run/$1/api.sock" --data-root "$state/$1" \
    --exec-root "/run/$1/exec" --pidfile "/run/$1/pid" --bridge "${1}0" --cgroup-parent "/machines-$name" \
    --dns "$server_address" &>"$logs/$scenario.$1.log" 3>&- &
  eventually docker_at "/run/$1/api.sock" version
}

start_peer() {
  start_daemon peer "$peer_address"
  import_images peer busybox nginx
}
