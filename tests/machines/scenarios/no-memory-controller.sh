# shellcheck shell=bash
# A kernel without the memory controller, as Raspberry Pi OS boots it: the daemon says so, and runs containers anyway.

kernel_arguments+=' cgroup_disable=memory'
power_on
lacks memory machine cat /sys/fs/cgroup/cgroup.controllers
install_node package.deb
import_images docker busybox

check "docker info reports no memory limits" prints 'false false' docker info --format '{{.MemoryLimit}} {{.SwapLimit}}'
check "docker info warns" shows '^WARNING: No memory limit support$' docker info
check "docker info reports the other limits" prints 'true true' docker info --format '{{.CPUCfsQuota}} {{.PidsLimit}}'

warning='Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded.'
check "run --memory warns" shows "^WARNING: $warning\$" docker run --detach --name limited --memory 64m --pids-limit 50 localhost/busybox
check "the container runs without the limit" prints 'true 0' docker inspect --format '{{.State.Running}} {{.HostConfig.Memory}}' limited
check "its other limits apply" prints 50 docker exec limited cat /sys/fs/cgroup/pids.max
check "update --memory warns" shows "$warning" docker update --memory 64m --memory-swap 64m limited
check "stats works" prints 1 docker stats --no-stream --format '{{.PIDs}}' limited

form_swarm_of_one
create_service limited --limit-memory 64m --reserve-memory 32m localhost/busybox
check "a service with a memory limit runs" eventually runs_on limited machine
