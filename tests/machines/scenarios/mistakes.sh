# shellcheck shell=bash
# The package in awkward situations: an upgrade with broken settings, another data root, a removal before the first start.

purge_with_data() {
  machine 'echo swarm-orchestrator swarm-orchestrator/delete-data boolean true | debconf-set-selections'
  apt purge swarm-orchestrator
}

daemon=$(machine systemctl show --property MainPID --value swarm)
machine 'echo "{," >/etc/swarm/daemon.json && touch /usr/local/bin/swarm'
output=$(install_package package.deb --reinstall 2>&1)
check "an upgrade names broken settings" shows 'swarm-orchestrator: .*daemon.json' echo "$output"
check "it names a file that hides the package's" shows '/usr/local/bin/swarm takes precedence' echo "$output"
check "the daemon keeps running" prints "$daemon" machine systemctl show --property MainPID --value swarm
check "it still starts containers" docker run --rm localhost/busybox true

machine 'echo "{\"data-root\": \"/srv/my data\"}" >/etc/swarm/daemon.json'
machine systemctl restart swarm
eventually docker version
import_images docker nginx
docker run --detach --publish 8081:8080 localhost/nginx
check "Docker's path leads to another data root" prints '/srv/my data/volumes' machine readlink /var/lib/docker/volumes
machine 'mkdir /run/systemd/system/swarm.service.d && printf "[Service]\nRestart=no\n" >/run/systemd/system/swarm.service.d/once.conf'
machine systemctl daemon-reload
machine systemctl kill --signal KILL --kill-whom main swarm
check "that link is gone after a crash" eventually machine test ! -L /var/lib/docker/volumes
check "a purge says that containers still run" shows 'containers still run' purge_with_data
check "their ports still answer" eventually get "http://$machine_address:8081"
check "their state stays" machine test -d /run/swarm

restore_snapshot booted
install_package package.deb
machine mount -t tmpfs other /mnt
check "a package whose daemon never ran can be purged" purge_with_data
check "the machine's mounts stay" machine 'mountpoint /mnt && mountpoint /sys'
