# shellcheck shell=sh
# What people do to a swarm over the years. Each function runs on a node, and gets a name and a port that are free.
# `docker` is the node's own daemon, and `manager` is that of a manager.

base=127.0.0.1:1/base:1
# Every container serves /rows, whatever is mounted there.
serve='mkdir -p /rows; [ -e /rows/table ] || echo first >/rows/table; exec httpd -f -h /rows'

manager() { docker --host "$MANAGER" "$@"; }

eventually() {
  for _ in $(seq 150); do
    "$@" && return
    sleep 0.3
  done
  return 1
}

prints() {
  expected=$1
  shift
  [ "$("$@")" = "$expected" ]
}

# build NAME [INSTRUCTION]
build() {
  scratch=$(docker create --network none $base true)
  docker commit --change "ENV BUILD=$scratch" --change "${2:-ENV PLAIN=1}" "$scratch" "127.0.0.1:1/$1"
  docker rm "$scratch"
}

is_up() { manager service ls --format '{{.Name}} {{.Replicas}}' | grep -q "^$1 \([1-9]\)/\1"; }

# service NAME FLAGS... IMAGE
service() {
  manager service create --detach --no-resolve-image --stop-signal KILL --endpoint-mode dnsrr --name "$@" sh -c "${script:-$serve}"
  eventually is_up "$1"
}

# container NAME FLAGS... IMAGE
container() {
  docker create --stop-signal KILL --name "$@" sh -c "$serve"
  eventually docker start "$1"
}

add_paused_update() {
  script="[ \$VERSION = good ] || exit 1; $serve"
  service "$1" --replicas 2 --env VERSION=good --update-delay 1h --update-monitor 1h --restart-delay 1h $base
  manager service update --detach --no-resolve-image --env-add VERSION=bad "$1"
  eventually prints paused manager service inspect --format '{{.UpdateStatus.State}}' "$1"
}

add_local_build_whose_tag_has_moved() {
  build "$1"
  service "$1" --publish "mode=host,published=$2,target=80" "127.0.0.1:1/$1"
  build "$1"
}

add_anonymous_volumes() {
  build "$1" 'VOLUME /rows'
  service "$1" --restart-condition none "127.0.0.1:1/$1"
  service "$1-mount" --mount target=/rows $base
}

add_writer_and_reader() {
  service "$1" --mount "source=$1,target=/rows" --restart-max-attempts 1 $base
  service "$1-reader" --mount "source=$1,target=/rows,readonly" $base
}

add_secret_and_overlay() {
  echo "$1" | manager secret create "$1" -
  manager network create --driver overlay "$1"
  script="grep $1 /run/secrets/$1 || exit 1; $serve"
  service "$1" --replicas 2 --secret "$1" --network "$1" --health-cmd 'test -e /rows/table' --health-interval "${HEALTH_INTERVAL:-3s}" --env "PEER=tasks.$1" $base
}

add_global_service_with_a_bind() {
  mkdir "$PWD/$1"
  service "$1" --mode global --constraint "node.hostname==$(hostname)" --mount "type=bind,source=$PWD/$1,target=/rows" $base
}

add_attached_container() {
  manager network create --driver overlay --attachable "$1"
  container "$1" --restart always --network "$1" --volume "$1:/rows" --publish "$2:80" --env "PEER=$1" $base
}

add_container_on_the_bridge_address() {
  gateway=$(ip -o -4 address | awk '$2 == "docker0" || $2 == "swarm0" { sub("/.*", "", $4); print $4 }')
  container "$1" --publish "$gateway:$2:80" --env "PEER=$gateway:$2" $base
}

add_compose_project() {
  docker network create "$1"
  docker network create --internal "$1-back"
  container "$1-db" --restart unless-stopped --network "$1-back" --network-alias db --volume /rows $base
  container "$1" --restart unless-stopped --network "$1" --publish "$2:80" --env PEER=db $base
  docker network connect "$1-back" "$1"
}

add_new_release() {
  docker rm --force release || true
  docker network rm release || true
  docker network create release
  build release
  container release --restart always --network release --volume release:/rows --publish 7999:80 127.0.0.1:1/release
}

add_sidecar_or_update_its_owner() {
  docker update --cpu-shares "$2" owner && return
  container owner $base
  docker run --detach --name sidecar --stop-signal KILL --network container:owner --env PEER=127.0.0.1 $base \
    sh -c 'mkdir -p /rows; touch /rows/table; exec sleep 1d'
}

add_or_remove_a_tag() {
  docker rmi 127.0.0.1:1/sometimes || build sometimes
}

add_stopped_container() {
  docker rm --force stopped || true
  docker stop spare && docker rename spare stopped
  container spare --restart unless-stopped $base
}

# Writes a row wherever it has to last: to all mounts, and to the own files of containers that are no tasks.
write_rows() {
  for name in $(docker ps --format '{{.Names}}'); do
    case $name in
    *.*) docker exec "$name" sh -c "! grep -q ' /rows [^ ]* rw' /proc/mounts || echo $1 >>/rows/table" ;;
    *) docker exec "$name" sh -c "echo $1 >>/rows/table" ;;
    esac
  done
}

# What must be the same with either daemon.
describe() {
  for name in $(manager service ls --quiet); do
    manager service inspect --format '{{.Spec.Name}} {{.Spec.TaskTemplate.ContainerSpec.Env}} {{json .Spec.Mode}}
      {{- with .Spec.TaskTemplate.Placement}}{{range .Constraints}} {{.}}{{end}}{{end}}
      {{- with .PreviousSpec}} before: {{.TaskTemplate.ContainerSpec.Env}}{{end}} {{with .UpdateStatus}}{{.State}}{{end}}' "$name"
    manager service ps --format '{{.Name}} {{.ID}} {{.Node}} {{.DesiredState}}' "$name"
  done
  docker ps --all --format '{{.Names}} {{.State}}' | grep -vF . || true
  docker network ls --filter scope=local --filter type=custom --format '{{.Name}}'
  docker images --format '{{.Repository}}:{{.Tag}} {{.ID}}' | grep -v '<none>' | cut -d ' ' -f "1${SHOWS_IDS:+,2}"
  for name in $(docker ps --format '{{.Names}}'); do
    [ -z "$SHOWS_IDS" ] || docker inspect --type container --format '{{.Name}} {{.Image}}' "$name"
    # shellcheck disable=SC2016
    docker exec "$name" sh -ec '[ -z "$PEER" ] || timeout 5 wget -q -O /dev/null "http://$PEER/table"
      echo "$0 $BUILD $VERSION" $(cat /rows/table)' "$name"
    docker port "$name" | grep -F . || true
  done
}
