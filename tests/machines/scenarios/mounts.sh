# shellcheck shell=bash
# The runtime's mounts on the machine's kernel, whose root systemd has made shared.

# inside FLAGS SCRIPT
inside() {
  # shellcheck disable=SC2086
  docker run --rm --network none $1 localhost/busybox sh -ec "$2"
}

host_mounts() {
  machine 'findmnt --raw --noheadings --output TARGET | grep ^/srv/tree | sort -u | xargs'
}

machine 'mkdir -p /srv/tree/{early,late,own} && mount -t tmpfs early /srv/tree/early'
check "a bind includes the mounts below it" shows ' /t/early tmpfs ' inside '-v /srv/tree:/t:ro' 'cat /proc/mounts'
for propagation in private rprivate slave rslave; do
  inside "--privileged -v /srv/tree:/t:$propagation --tmpfs /t/early/inner" 'mount -t tmpfs own /t/own; umount -l /t/early'
  check "nothing reaches the host from a bind with $propagation" prints /srv/tree/early host_mounts
done
inside '--privileged -v /srv/tree:/t:rshared' 'mount -t tmpfs own /t/own'
check "a mount in a shared bind reaches the host" prints '/srv/tree/early /srv/tree/own' host_mounts

docker run --detach --name follower --network none -v /srv/tree:/slave:rslave -v /srv/tree:/private localhost/busybox
machine 'mount -t tmpfs late /srv/tree/late'
check "a mount of the host reaches only the slave" prints /slave/late docker exec follower grep -o '/[a-z]*/late' /proc/mounts

machine 'mkdir /run/snaps && mount --make-private -t tmpfs snaps /run/snaps && cd /run/snaps && touch ns && unshare --mount=ns true'
check "the host's root can be bound with the file of a mount namespace in it" prints ns inside '-v /:/host:ro,rslave' 'ls /host/run/snaps'
check "a terminal works with the host's /dev" shows '^/dev/pts/' inside '--tty -v /dev:/dev' tty
check "a terminal and the masks work with an empty /dev" shows '^0' inside '--tty -v empty:/dev' 'test -t 1; wc -c </proc/keys'
check "a container can't read a disk" shows 'not permitted' inside '' 'mknod /dev/disk b 254 0; ! head -c 1 /dev/disk 2>&1'
check "a container joins the processes of another" prints "$(docker exec follower readlink /proc/1/ns/pid)" \
  inside '--init --pid container:follower' 'readlink /proc/self/ns/pid'
