# shellcheck shell=bash
# The daemon starts although an address of -H and --metrics-addr comes long after the boot, as that of a VPN may.

late_address=192.168.99.111

docker run --detach --name web --hostname web --restart always --publish 8080:8080 localhost/nginx
settings=$(machine cat /etc/swarm/daemon.json)
jq --arg ip $late_address '. + {hosts: ["unix:///run/swarm.sock", "tcp://\($ip):2375"], "metrics-addr": "\($ip):9323"}' \
  <<<"$settings" | machine 'cat >/etc/swarm/daemon.json'
case $security in
apparmor) machine ufw allow 2375,9323/tcp ;;
selinux) machine firewall-cmd --permanent --add-port=2375/tcp --add-port=9323/tcp ;;
esac
reboot_machine

check "without the address, the daemon answers on its other socket" eventually docker version
check "it has started its containers" eventually prints web get "http://$machine_address:8080"
check "systemd has not had to restart it" prints 0 machine systemctl show --property NRestarts --value swarm
check "it says what is missing" shows "does not have the address.*$late_address" machine journalctl --boot --unit swarm

machine ip address add $late_address/24 dev eth0
check "the API answers at the address" eventually prints OK get "http://$late_address:2375/_ping"
check "the metrics do too" eventually shows '^engine_daemon' get "http://$late_address:9323/metrics"
