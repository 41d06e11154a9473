# shellcheck shell=bash
# What needs a distribution's kernel or services: NFS volumes and the journal.

start_nfs_server
create_nfs_volume shared
check "a container writes to an NFS volume" docker run --rm --volume shared:/data localhost/busybox sh -c 'echo written >/data/file'
check "the NFS server has the file" prints written cat "$export_directory/file"
check "the volume is unmounted after the container" eventually lacks ' nfs4? ' machine cat /proc/mounts

docker run --name logger --user 1000 --log-driver journald localhost/busybox sh -c 'echo to-output; echo to-errors >&2'
check "the journal has a container's output" eventually prints to-output \
  machine journalctl --output=cat CONTAINER_NAME=logger PRIORITY=6
check "the journal has its errors" eventually prints to-errors machine journalctl --output=cat CONTAINER_NAME=logger PRIORITY=3
check "docker logs works with journald" shows to-output docker logs logger

form_swarm_of_one
create_service reader --mount \
  "type=volume,dst=/data,volume-opt=type=nfs,volume-opt=device=:/export,\"volume-opt=o=addr=$server_address,nfsvers=4\"" \
  localhost/busybox sh -c 'cat /data/file; exec sleep 100000'
check "a task reads an NFS volume" eventually prints written docker service logs --raw reader
