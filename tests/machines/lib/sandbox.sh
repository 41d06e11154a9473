# shellcheck shell=bash
# The network, mount and process namespaces that hold a machine and everything around it.
# Nothing in them can reach another host, and ending their first process ends all the others.

open_sandbox() {
  close_sandbox
  rm -rf "$logs"
  mkdir -p "$state" "$logs"
  # The first process only waits, and collects the orphans. Its last argument identifies it.
  setsid --fork unshare --net --pid --fork --mount-proc \
    bash -c 'while :; do sleep infinity; done' "$state" </dev/null &>"$logs/sandbox.log"
  local deadline=$((SECONDS + 10))
  until sandbox_is_open; do
    ((SECONDS < deadline)) || die "can't make namespaces: $(cat "$logs/sandbox.log")"
    sleep 0.1
  done

  # A private /run keeps the peer away from this host's daemons, and keeps the paths of sockets short.
  in_sandbox mount -t tmpfs tmpfs /run
  in_sandbox ip -batch - <<END
link set lo up
link add lan up type bridge
address add $server_address/24 dev lan
END
  local tap
  for tap in "${taps[@]}" "${companions[@]}"; do
    in_sandbox ip tuntap add "$tap" mode tap
    in_sandbox ip link set "$tap" master lan up
  done
  in_sandbox sysctl -qew net.ipv4.ip_forward=0 net.bridge.bridge-nf-call-iptables=0
  # The company's name server. It knows one name, and asks nobody else.
  in_sandbox dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --pid-file= \
    --listen-address="$server_address" --bind-interfaces --host-record="files.corp.test,$server_address"
}

close_sandbox() {
  local process
  if process=$(sandbox_process); then
    kill -KILL "$process"
    timeout 60 tail --pid="$process" --sleep-interval=0.1 -f /dev/null || true
  fi
  find /sys/fs/cgroup -depth -type d \( -name "machines-$name" -o -path "*/machines-$name/*" \) -delete 2>/dev/null || true
  rm -rf --one-file-system "$state"
}

sandbox_is_open() {
  sandbox_process >/dev/null
}

# Prints the ID of the sandbox's first process.
sandbox_process() {
  local process
  for process in $(pgrep --full '^bash -c while :; do sleep infinity; done '); do
    if [ "$(tr '\0' '\n' <"/proc/$process/cmdline" | tail -n 1)" = "$state" ]; then
      echo "$process"
      # In a trap, a bare `return` has the status of the command that failed before it.
      return 0
    fi
  done
  return 1
}

in_sandbox() {
  nsenter --target "$(sandbox_process)" --net --mount --pid timeout --foreground --signal=KILL "$scenario_time_limit" "$@"
}
