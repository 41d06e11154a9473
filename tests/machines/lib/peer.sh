# shellcheck shell=bash
# The second node: our daemon, not emulated, in a network namespace beside the machine. It ends with the scenario.

# The command line for the peer.
peer() {
  docker_at /run/peer/api.sock "$@"
}

start_peer() {
  rm -rf --one-file-system "$state/peer"
  mkdir -p /run/peer
  mount -t tmpfs tmpfs /run/peer
  touch /run/peer/network
  unshare --net=/run/peer/network true
  # The kernel removes the link of the last scenario's peer in the background.
  ip link delete peer 2>/dev/null || true
  ip link add peer up master lan type veth peer name eth0 address 52:54:00:00:01:02 netns /run/peer/network
  nsenter --net=/run/peer/network ip -batch - <<END
link set lo up
link set eth0 up
address add $peer_address/24 dev eth0
route add default via $server_address
END
  unshare --uts nsenter --net=/run/peer/network sh -c 'hostname peer && exec "$@"' - \
    "$state/peer-package/usr/bin/swarm" daemon --host unix:///run/peer/api.sock --data-root "$state/peer" \
    --exec-root /run/peer/exec --pidfile /run/peer/pid --bridge peer0 --cgroup-parent "/machines-$name" \
    --dns "$server_address" &>"$logs/$scenario.peer.log" 3>&- &
  eventually peer version
  import_images peer busybox nginx
}
