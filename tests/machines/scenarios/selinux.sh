# shellcheck shell=bash
# With SELinux enforcing, containers are confined as stock dockerd confines them in the same machine.

confined='^system_u:system_r:container_t:s0:c[0-9]+,c[0-9]+$'

# label_of ENGINE OPTION...: prints the label of a container's process.
label_of() {
  "$1" run --rm --network none "${@:2}" localhost/busybox cat /proc/self/attr/current | tr -d '\0'
}

# shell OPTION... SCRIPT: runs the script in a new container.
shell() {
  docker run --rm --network none "${@:1:$#-1}" localhost/busybox sh -ec "${!#}"
}

# domain_of UNIT
domain_of() {
  machine "ps -o label= -p \$(systemctl show --property MainPID --value $1)"
}

check "docker info names SELinux" shows name=selinux docker info --format '{{.SecurityOptions}}'
check "the data root is on XFS" prints xfs machine findmnt --noheadings --output FSTYPE /var/lib/swarm
check "a container runs as container_t, with categories" shows "$confined" label_of docker

docker run --detach --name first --init localhost/busybox
label=$(inspect first .ProcessLabel)
check "another container has other categories" lacks "^$label\$" label_of docker
check "exec and the program under --init have the container's label" prints "$label $label" \
  docker exec first sh -c 'cat /proc/self/attr/current /proc/$(pidof sleep)/attr/current | xargs -0'
# Debian's policy does not let the init itself change its label.
check "the container can't look into its init" fails_with 'Permission denied' docker exec first cat /proc/1/exe
check "a container writes to its root, /dev/shm, /dev/mqueue and /etc/hosts" \
  docker exec first sh -ec 'touch /file /dev/shm/file /dev/mqueue/queue; echo >>/etc/hosts; cat /etc/resolv.conf /etc/hostname'
check "a container has a terminal" shows /dev/pts/0 shell --tty tty
check "a container writes to a tmpfs" shell --tmpfs /scratch 'touch /scratch/file'
check "a container writes to a volume" shell --volume data:/data 'echo kept >/data/file'
check "another container reads that volume" prints kept shell --volume data:/data 'cat /data/file'

machine 'mkdir /srv/{unlabelled,shared,private} && echo text | tee /srv/{unlabelled,shared,private}/file'
check "a bind without a label is refused" fails_with 'Permission denied' shell --volume /srv/unlabelled:/data 'echo >>/data/file'
check "a bind with :z is writable" shell --volume /srv/shared:/data:z 'echo >>/data/file'
check "other containers can use it too" shell --volume /srv/shared:/data 'echo >>/data/file'
check "a bind with :Z is writable" shell --volume /srv/private:/data:Z 'echo >>/data/file'
check "it has categories" shows ':container_file_t:s0:c[0-9]+,c[0-9]+ ' machine ls -Z /srv/private/file
check "other containers can't use it" fails_with 'Permission denied' shell --volume /srv/private:/data 'cat /data/file'
check "the host's accounts are not relabelled" fails_with 'relabeling of /etc/passwd is not allowed' shell --volume /etc/passwd:/data:Z true
check "--privileged may use a bind without a label" shell --privileged --volume /srv/unlabelled:/data 'echo >>/data/file'
check "label=disable may use it" shell --security-opt label=disable --volume /srv/unlabelled:/data 'echo >>/data/file'

mkdir -p "$state/context"
printf 'FROM localhost/busybox\nRUN echo built >/file\n' >"$state/context/Dockerfile"
check "a build works" docker build --tag localhost/built "$state/context"
check "a container changes a file of the built image" prints $'built\nchanged' \
  docker run --rm localhost/built sh -c 'echo changed >>/file && cat /file'

form_swarm_of_one
echo hidden | docker secret create password -
echo plain | docker config create settings -
create_service reader --secret password --config settings localhost/busybox \
  sh -c 'cat /run/secrets/password /settings; exec sleep 100000'
check "a task reads its secret and its config" eventually prints $'hidden\nplain' docker service logs --raw reader
check "the task is confined" shows "$confined" inspect "$(docker ps --quiet --filter name=reader)" .ProcessLabel

start_stock_engine
check "the daemon runs in dockerd's domain" prints "$(domain_of docker)" domain_of swarm
check "after a restart of the daemon, exec has the container's label" prints "$label" \
  docker exec first sh -c 'xargs -0 </proc/self/attr/current'
for options in --privileged '--security-opt label=disable' '--pid host' '--ipc host' '--security-opt label=level:s0:c1,c2'; do
  # shellcheck disable=SC2086
  check "$options gives the label that dockerd gives" prints "$(label_of stock $options)" label_of docker $options
done
