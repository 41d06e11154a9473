# shellcheck shell=bash
# Published SCTP ports, with the kernel's own SCTP sockets.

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
check "a service's SCTP port is published through ingress" eventually prints hello ask_sctp 9002
