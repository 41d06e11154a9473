# shellcheck shell=bash
# The upgrade from a release whose socket ends with its daemon. Only the tasks that hold that socket are replaced.

restore_snapshot booted
install_node released.deb
import_images docker busybox nginx postgres
form_swarm_of_one

# In that release, only root can open /dev/stdout.
create_service web --publish 8080:8080 --hostname web --user 0 localhost/nginx nginx -g 'user nginx;'
create_service proxy --publish 2001:8080 --user 0 --mount type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock \
  localhost/nginx nginx -c /etc/nginx/socket-proxy.conf
start_socket_proxy plain-proxy 2000
docker run --detach --name db --volume data:/var/lib/postgresql/data localhost/postgres
await_postgres db
sql db 'create table t (n int); insert into t values (42)'
eventually prints OK get "http://$machine_address:2001/_ping"
eventually prints web get "http://$machine_address:8080"

other_containers() {
  running_containers | grep -v '^/proxy\.'
}
count_proxy_tasks() {
  docker service ps --quiet proxy | wc -l
}
upgrade() {
  # The two packages may have the same version.
  install_package package.deb --reinstall --allow-downgrades
  eventually prints Ready docker node ls --format '{{.Status}}'
}

# That release can't announce its restart.
docker swarm update --dispatcher-heartbeat 1m
containers=$(other_containers)
start_load "$machine_address"
upgrade
# shellcheck disable=SC2016
check "the new daemon runs" machine 'test "/proc/$(systemctl show --property MainPID --value swarm)/exe" -ef /usr/bin/swarm'
check "a task that held the old socket is replaced" eventually prints 2 count_proxy_tasks
check "its successor reaches the socket" eventually prints OK get "http://$machine_address:2001/_ping"
check_load "upgrade"
check "the other containers keep running" prints "$containers" other_containers
check "exec works in a container of the old release" prints 42 sql db 'select n from t'
check "docker info names the container that holds the old socket" shows plain-proxy docker info --format '{{.Warnings}}'
docker swarm update --dispatcher-heartbeat 5s

docker restart --time 1 plain-proxy
check "after its restart, it reaches the socket" eventually prints OK get "http://$machine_address:2000/_ping"
check "docker info no longer names it" eventually lacks plain-proxy docker info --format '{{.Warnings}}'

upgrade
check "after the next upgrade, the task reaches the socket" eventually prints OK get "http://$machine_address:2001/_ping"
docker stop --time 60 db
check "a container of the old release stops cleanly" prints 0 inspect db .State.ExitCode
check "the task was replaced only once" prints 2 count_proxy_tasks
