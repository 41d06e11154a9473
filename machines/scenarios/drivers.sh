# shellcheck shell=bash
# What needs a distribution's kernel or services: NFS volumes, the journal, and SCTP.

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

# The host's kernel may lack SCTP, so the client is in the machine too.
ask_sctp() {
  docker exec client socat -T 20 -u "SCTP4-CONNECT:$machine_address:$1,connect-timeout=20" -
}
sctp_server=(localhost/socat socat 'SCTP4-LISTEN:9000,fork' 'SYSTEM:echo hello')
import_images docker socat
machine modprobe sctp
docker run --detach --name client --network host localhost/socat sleep 100000
docker run --detach --name server --publish 9001:9000/sctp "${sctp_server[@]}"
check "a container's SCTP port is published" eventually prints hello ask_sctp 9001

form_swarm_of_one
create_service sctp --publish 9002:9000/sctp "${sctp_server[@]}"
create_service reader --mount \
  "type=volume,dst=/data,volume-opt=type=nfs,volume-opt=device=:/export,\"volume-opt=o=addr=$server_address,nfsvers=4\"" \
  localhost/busybox sh -c 'cat /data/file; exec sleep 100000'
check "a service's SCTP port is published through ingress" eventually prints hello ask_sctp 9002
check "a task reads an NFS volume" eventually prints written docker service logs --raw reader
