# shellcheck shell=bash
# Real software runs as other users than root, with exec, health checks, builds and the machine's confinement.

check "the daemon uses cgroup v2" prints 2 docker info --format '{{.CgroupVersion}}'
check "ls works under the default seccomp profile" shows ' /bin/busybox$' docker run --rm localhost/busybox ls -l /bin/busybox
check "a program with shared libraries starts" shows 'nginx version' docker run --rm localhost/nginx nginx -v

use_standard_streams() {
  echo in | docker run --rm --interactive --user 1000 localhost/busybox \
    sh -c 'echo out >/dev/stdout; echo err >/dev/stderr; cat /dev/stdin' 2>&1 | sort | xargs
}
check "a user opens /dev/stdin, /dev/stdout and /dev/stderr" prints 'err in out' use_standard_streams
check "a user opens /dev/stdout on a terminal" shows '^out' \
  docker run --rm --tty --user 1000 localhost/busybox sh -c 'echo out >/dev/stdout'

import_images docker postgres
docker run --detach --name db --volume data:/var/lib/postgresql/data localhost/postgres
check "PostgreSQL starts on a volume" await_postgres db
check "exec runs as the image's user" prints postgres docker exec db whoami
check "a user of exec opens /dev/stdout" prints out docker exec db sh -c 'echo out >/dev/stdout'
check "PostgreSQL stores a row" prints 42 sql db 'create table t (n int); insert into t values (42); select n from t'
check "top shows its processes" shows checkpointer docker top db
check "stats shows its memory" shows '^[1-9][0-9.]*MiB' docker stats --no-stream --format '{{.MemUsage}}' db
docker stop --time 60 db
check "PostgreSQL stops cleanly" shows 'database system is shut down' docker logs db

docker run --detach --name web --hostname web --publish 8080:8080 \
  --health-cmd 'wget -q -O /dev/null http://127.0.0.1:8080' --health-interval 5s localhost/nginx
check "nginx answers on its published port" eventually prints web get "http://$machine_address:8080/page"
check "nginx logs the request to /dev/stdout" eventually shows 'GET /page' docker logs web
check "nginx becomes healthy" eventually prints healthy inspect web .State.Health.Status
docker rm --force web

docker run --detach --name sick --health-cmd false --health-interval 2s --health-retries 1 localhost/busybox
check "a failing health check is reported" eventually prints unhealthy inspect sick .State.Health.Status
docker rm --force sick

mkdir -p "$state/context"
echo copied >"$state/context/file"
cat >"$state/context/Dockerfile" <<END
FROM localhost/busybox
COPY file /file
USER nginx
RUN echo building >/dev/stderr && whoami >/tmp/builder
END
check "a build runs a step as a user" docker build --tag localhost/built "$state/context"
check "the built image has its files" prints $'copied\nnginx' docker run --rm localhost/built cat /file /tmp/builder

if [ "$security" = apparmor ]; then
  profile='docker-default (enforce)'
  docker run --detach --name confined --init --cap-add SYS_ADMIN localhost/busybox
  check "AppArmor confines process 1, and exec" prints "$profile"$'\n'"$profile" \
    docker exec confined cat /proc/1/attr/current /proc/self/attr/current
  check "AppArmor refuses a mount" fails_with 'ermission denied' docker exec confined mount -t tmpfs tmpfs /tmp
  check "without AppArmor, the mount works" \
    docker run --rm --cap-add SYS_ADMIN --security-opt apparmor=unconfined localhost/busybox mount -t tmpfs tmpfs /tmp
fi
