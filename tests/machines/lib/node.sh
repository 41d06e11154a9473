# shellcheck shell=bash
# What an operator does with the machine's engines. The command line runs outside, where it is not emulated.

# The user's contexts, credentials and proxies must not apply.
unset "${!DOCKER_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export DOCKER_CONFIG=/run/docker-config

# The command line for our daemon in the machine.
docker() {
  docker_at /run/machine.sock "$@"
}

# The command line for the dockerd of `start_stock_engine` or `start_stock_node`.
stock() {
  docker_at /run/stock.sock "$@"
}

docker_at() {
  timeout --foreground 300 docker --host "unix://$1" "${@:2}"
}

# install_node FILE: installs a package of the state directory, and starts the daemon, as docs/guide/start/install.md says.
install_node() {
  install_package "$1"
  configure_node
  machine systemctl enable --now swarm
  eventually docker version
}

# install_package FILE [APT_OPTION...]
install_package() {
  machine "cat >/var/tmp/$1" <"$state/$1"
  apt install "${@:2}" "/var/tmp/$1"
}

apt() {
  machine env DEBIAN_FRONTEND=noninteractive apt-get --yes --quiet "$@"
}

# import_images ENGINE NAME...: gives `docker`, `stock`, `peer` or `far` images of lib/software.sh, as localhost/NAME.
import_images() {
  local directory=$cache/software/$architecture
  local software changes
  [[ $1 != peer && $1 != far ]] || directory=$cache/software/$host_architecture
  for software in "${@:2}"; do
    mapfile -t changes < <(sed 's/^/--change=/' "$source_directory/files/$software.instructions")
    "$1" import "${changes[@]}" "$directory/$software.tar" "localhost/$software"
  done
}

# Starts Debian's dockerd beside our daemon, as the reference.
start_stock_engine() {
  machine mv /opt/dockerd /usr/sbin/dockerd
  [ "$security" != selinux ] || machine restorecon /usr/sbin/dockerd
  # Now our daemon leaves Docker's socket free.
  machine systemctl restart swarm
  machine systemctl start docker
  eventually docker version
  shows containerd stock version
  import_images stock busybox
}

# Starts Debian's dockerd as a node of its own, named `stock`. It has the machine's kernel and its second interface.
start_stock_node() {
  machine mv /opt/dockerd /usr/sbin/dockerd
  machine systemctl restart swarm
  machine ip netns add stock
  machine ip link set eth1 netns stock
  machine ip -netns stock -batch - <<END
link set lo up
link set eth1 up
address add $stock_address/24 dev eth1
END
  # Without D-Bus, dockerd does not take the machine's firewalld for its own. So it makes its cgroups itself.
  machine 'cat >/root/stock' <<END
hostname stock
echo '{"exec-opts": ["native.cgroupdriver=cgroupfs"]}' >/root/stock.json
DBUS_SYSTEM_BUS_ADDRESS=unix:path=/none exec dockerd --config-file /root/stock.json 2>&1
END
  machine 'setsid --fork unshare --uts nsenter --net=/run/netns/stock systemd-cat -t stock sh /root/stock &>/dev/null'
  eventually docker version
  eventually shows containerd stock version
}

# inspect CONTAINER FIELD
inspect() {
  docker inspect --format "{{$2}}" "$1"
}

# Prints what changes when a container is restarted or replaced, for all that run.
running_containers() {
  local containers
  mapfile -t containers < <(docker ps --quiet --no-trunc | sort)
  docker inspect --format '{{.Name}} {{.State.Pid}} {{.State.StartedAt}}' "${containers[@]}"
}

# get URL
get() {
  curl --disable --silent --show-error --fail --max-time 20 "$1"
}

# sql CONTAINER STATEMENT: runs it through TCP, in a container of localhost/postgres.
sql() {
  docker exec "$1" psql --host 127.0.0.1 --no-align --tuples-only --quiet --command "$2"
}

await_postgres() {
  patience=300 eventually shows 'ready to accept connections' docker logs --since "$(inspect "$1" .State.StartedAt)" "$1"
}
