# shellcheck shell=bash
# A reboot stops containers as `docker stop` does, loses no request, and is followed by the restart policies.

import_images docker postgres
form_swarm peer docker
create_web_service
start_nfs_server
create_nfs_volume remote

docker run --detach --name db --restart always --stop-timeout 60 --volume local:/var/lib/postgresql/data localhost/postgres
docker run --detach --name nfs-db --restart unless-stopped --stop-timeout 60 --volume remote:/var/lib/postgresql/data localhost/postgres
# As process 1, `sleep` ignores SIGTERM.
docker run --detach --name stubborn --stop-timeout 5 localhost/busybox
docker run --detach --name stopped --restart unless-stopped --stop-signal KILL localhost/busybox
docker stop stopped
for database in db nfs-db; do
  await_postgres $database
  sql $database 'create table t (n int); insert into t values (42)'
done
# With SIGTERM instead of its stop signal, PostgreSQL would wait for this client.
docker exec --detach db psql --host 127.0.0.1 --command 'select pg_sleep(100000)'

containers=$(running_containers)
machine systemctl stop swarm
check "stopping the service stops no container" prints 4 machine "pgrep -c -f '^(postgres|sleep 100000|nginx: master.*)\$'"
machine systemctl start swarm
eventually docker version
check "the next daemon has the same containers" prints "$(grep -v ^/web <<<"$containers")" eval 'running_containers | grep -v ^/web'

# The manager has replaced the task if the daemon was away for long.
eventually runs_on web machine peer
eventually reaches_both "$peer_address"

start_load "$peer_address"
start=$(machine date +%s)
reboot_machine
eventually docker version
check "the shutdown does not wait for systemd's limit of 90 s (it took $shutdown_seconds s)" between 0 80 "$shutdown_seconds"
check "the node is ready again" eventually prints ready peer node inspect --format '{{.Status.State}}' machine
check "the service has a task on each node again" eventually runs_on web machine peer
check "the machine's ingress works again" eventually reaches_both "$machine_address"
check_load "reboot"

for database in db nfs-db; do
  check "$database runs again, by its restart policy" eventually prints true inspect $database .State.Running
  check "$database had shut down" shows 'fast shutdown request.*database system is shut down' eval "docker logs $database 2>&1 | tr '\n' ' '"
  check "$database has its row" eventually prints 42 sql $database 'select n from t'
  check "$database needed no recovery" lacks 'was interrupted|not properly shut down' docker logs $database
done

check "a container that ignores SIGTERM was killed" prints 'exited 137' docker inspect --format '{{.State.Status}} {{.State.ExitCode}}' stubborn
check "it was killed after its stop timeout" between 5 60 $(($(date --date "$(inspect stubborn .State.FinishedAt)" +%s) - start))
check "a container that was stopped by hand stays stopped" prints exited inspect stopped .State.Status
check "no unit has failed" prints '' machine systemctl --failed --no-legend

# Without the daemon, each shim stops its container. The network is gone by then, so the database on NFS must not run.
docker stop nfs-db
# shellcheck disable=SC2016
docker run --detach --name clock --stop-timeout 8 --volume times:/times localhost/busybox \
  sh -c 'trap "date +%s >>/times/signalled" TERM; echo ready; while :; do date +%s >>/times/alive; sleep 1; done'
eventually shows ready docker logs clock
machine systemctl stop swarm
reboot_machine
eventually docker version
check "without the daemon, the shutdown does not wait either (it took $shutdown_seconds s)" between 0 80 "$shutdown_seconds"
# shellcheck disable=SC2016
check "the shim kills a container after its stop timeout" between 4 20 \
  "$(machine 'cd /var/lib/swarm/volumes/times/_data && echo $(($(tail -n 1 alive) - $(head -n 1 signalled)))')"
check "db has its row again" eventually prints 42 sql db 'select n from t'
check "db needed no recovery again" lacks 'was interrupted|not properly shut down' docker logs db
