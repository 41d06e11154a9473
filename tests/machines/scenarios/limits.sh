# shellcheck shell=bash
# Every limit gives the same cgroup files, warnings and errors as with stock dockerd in the same machine.

# The limits that `docker run` is given. Flags that don't affect each other share a container, to save time.
created=(
  ''
  '--memory 64m --cpus 0.5 --pids-limit 50'
  '--memory 64m --memory-swap 64m --cpu-shares 512 --cpuset-cpus 0'
  '--memory 64m --memory-swap 96m --cpu-period 50000 --cpu-quota 25000 --cpuset-mems 0'
  '--memory 64m --memory-swap -1 --cpu-quota 30000 --pids-limit -1'
  '--memory-reservation 32m --cpu-period 50000 --cpu-shares 2 --pids-limit 0'
  '--memory 64m --memory-swappiness 10'
  '--memory 64m --oom-kill-disable'
  '--blkio-weight 300'
  '--blkio-weight-device /dev/vdb:200'
  '--blkio-weight-device /dev/vda:200'
  '--device-read-bps /dev/vdb:10mb --device-write-bps /dev/vdb:20mb --device-read-iops /dev/vdb:300 --device-write-iops /dev/vda:400'
  '--memory 64m --memory-swap 32m'
  '--cpuset-cpus 7'
  '--cpuset-mems 7'
  '--cpus 7'
)

# Each list is applied by `docker update` to one container, one line after the other.
updated_memory=(
  '--memory 64m'
  '--memory 64m --memory-swap 64m'
  '--memory 64m --memory-swap 96m'
  '--memory 128m'
  '--memory-reservation 32m'
  '--cpus 0.5'
  '--cpu-quota 20000'
)
updated_others=(
  '--cpu-shares 512'
  '--cpu-period 50000 --cpu-quota 25000'
  '--cpu-quota 30000'
  '--cpu-period 80000'
  '--cpu-quota -1'
  '--cpuset-cpus 0 --cpuset-mems 0'
  '--cpuset-cpus 7'
  '--pids-limit 50'
  '--pids-limit -1'
  '--blkio-weight 300'
)

# cgroup_files ENGINE CONTAINER
cgroup_files() {
  local process
  process=$("$1" inspect --format '{{.State.Pid}}' "$2")
  machine "cd /sys/fs/cgroup\$(cut -d: -f3 /proc/$process/cgroup) && grep -s '' memory.{min,low,high,max,swap.max,oom.group} \
    cpu.{max,weight} cpuset.{cpus,mems} pids.max io.{max,weight,bfq.weight}"
}

# outcome ENGINE ARGUMENT...: runs `run` or `update` for the container `limited`, and prints its messages and files.
outcome() {
  local messages
  if messages=$("$@" 2>&1); then
    grep -vxE 'limited|[0-9a-f]{64}' <<<"$messages" || true
    cgroup_files "$1" limited
  elif grep -qE 'OCI runtime|runc' <<<"$messages" || [[ $* == *--blkio-weight-device* ]]; then
    # The kernel has refused, and each runtime words that in its own way. It must not be a dump of Rust's types.
    echo "refused by the kernel"
    grep -E '[A-Z][A-Za-z]+ ?[({] ?[A-Za-z]+[ (:]' <<<"$messages" || true
  else
    sed -E 's/[0-9a-f]{64}/ID/g' <<<"$messages"
  fi
}

# same_as_stock ARGUMENT...
same_as_stock() {
  local reference ours
  # Debian's runc maps 512 shares to the weight 20. We use the newer formula, which maps the default to the default.
  reference=$(outcome stock "$@" | sed 's/^cpu.weight:20$/cpu.weight:59/')
  ours=$(outcome docker "$@")
  printf '%s\nstock: %s\nours:  %s\n\n' "$*" "${reference//$'\n'/ }" "${ours//$'\n'/ }" >>"$logs/limits.outcomes"
  # Docker's versions differ in the case of some messages.
  diff --ignore-case --old-line-format='stock: %L' --new-line-format='ours:  %L' --unchanged-line-format= \
    <(echo "$reference") <(echo "$ours")
}

remove_limited() {
  stock rm --force limited
  docker rm --force limited
}

check_updates() {
  local flags
  stock run --detach --name limited --network none localhost/busybox
  docker run --detach --name limited --network none localhost/busybox
  for flags in "$@"; do
    # shellcheck disable=SC2086
    check "update $flags" same_as_stock update $flags limited
  done
  remove_limited
}

# limit_information ENGINE
limit_information() {
  "$1" info --format '{{json .}}' | jq --compact-output '{MemoryLimit, SwapLimit, CpuCfsPeriod, CpuCfsQuota, CPUShares, CPUSet,
    PidsLimit, OomKillDisable, KernelMemoryTCP: (.KernelMemoryTCP // false), CgroupVersion,
    Warnings: [.Warnings // [] | .[] | select(test("^WARNING: No .* support"))]}'
}

: >"$logs/limits.outcomes"
# Weights need the scheduler BFQ. The first disk stays without it.
machine 'modprobe bfq && echo bfq >/sys/block/vdb/queue/scheduler'
# With its default driver, dockerd leaves the files to systemd, which adds limits of its own.
machine "mkdir -p /etc/docker && echo '{\"exec-opts\": [\"native.cgroupdriver=cgroupfs\"]}' >/etc/docker/daemon.json"
start_stock_engine

check "docker info names the same limits" prints "$(limit_information stock)" limit_information docker
for flags in "${created[@]}"; do
  # shellcheck disable=SC2086
  check "run ${flags:-without limits}" same_as_stock run --detach --name limited --network none $flags localhost/busybox
  remove_limited
done
check_updates "${updated_memory[@]}"
check_updates "${updated_others[@]}"

# Stock Docker is no reference for these three. Its runc refuses the first, exceeds the total of memory and swap after the
# second, and ignores the third.
docker run --detach --name limited --network none --memory 64m localhost/busybox
docker update --memory-swap 96m limited
check "update --memory-swap 96m" shows '^memory.swap.max:33554432$' cgroup_files docker limited
docker update --memory 80m limited
check "update --memory 80m" shows '^memory.swap.max:16777216$' cgroup_files docker limited
docker update --memory-swap -1 limited
check "update --memory-swap -1" shows '^memory.swap.max:max$' cgroup_files docker limited
# Docker ignores this limit from API 1.42 on, which is newer than Debian 12's dockerd.
check "run --kernel-memory is ignored" docker run --rm --network none --kernel-memory 64m localhost/busybox true
check "update --kernel-memory is ignored" docker update --kernel-memory 64m --pids-limit 50 limited

docker run --name greedy --network none --memory 16m --memory-swap 16m localhost/busybox tail /dev/zero || true
check "a container that exceeds its memory is reported as killed" prints 'true 137' \
  docker inspect --format '{{.State.OOMKilled}} {{.State.ExitCode}}' greedy
# The command line rounds `--until` down to a whole second of its own clock, which may be before the event.
check "there is an event for it" eventually shows oom docker events --since 10m --until 0s --filter container=greedy --format '{{.Action}}'

# An engine or systemd in a container moves its processes below the container's cgroup, which can then hold none.
docker run --detach --name nested --network none --privileged --health-cmd 'test -e /tmp/moved' --health-interval 3s \
  localhost/busybox sh -ec 'cd /sys/fs/cgroup; mkdir init
    until echo +memory >cgroup.subtree_control; do for p in $(cat cgroup.procs); do echo $p >init/cgroup.procs || true; done; done
    touch /tmp/moved; echo moved; exec sleep 100000'
eventually shows '^moved' docker logs nested
check "exec works with nested cgroups" prints in docker exec nested echo in
check "top works with nested cgroups" shows 'sleep 100000' docker top nested
patience=30 check "a health check works with nested cgroups" eventually prints healthy inspect nested .State.Health.Status
check "a container with nested cgroups can be removed" docker rm --force nested

# SELinux does not let a container list this directory.
check "a container in the host's cgroup namespace sees the whole tree, read-only" shows ' cgroup2 ro,' \
  docker run --rm --network none --cgroupns host localhost/busybox sh -c 'test -d /sys/fs/cgroup/system.slice && cat /proc/mounts'
check "the host's cgroups keep their options" shows nsdelegate machine 'grep cgroup2 /proc/mounts'
