# Every command of a page or a scene begins with this file. Exported variables last, as in one shell for each machine.
. /run/guide/variables
cd "$LAB/work"
trap 'export -p >/run/guide/variables.$$ && mv /run/guide/variables.$$ /run/guide/variables' EXIT
# The shell outlives an interrupted command, so that the test can wait for its end.
trap : TERM

docker() { command "${DOCKER_BIN:-docker}" "$@"; }
sudo() { "$@"; }
in_terminal() { SHELL=$BASH script -qec ". /run/guide/shell.sh; $1" /dev/null; }

# Starts and stops the units `swarm` and `docker`.
systemctl() {
  local unit=${*: -1}
  case $1 in
  start | enable)
    local command=dockerd socket=/run/docker.sock
    [ "$unit" = docker ] || command=$(sed -n 's/^ExecStart=//p' /run/guide/swarm.service) socket=/run/swarm.sock
    setsid $command >>"/var/log/$unit" 2>&1 </dev/null &
    until docker -H unix://$socket version &>/dev/null; do
      is_running $! || { cat "/var/log/$unit"; return 1; }
      sleep 0.05
    done ;;
  stop | disable)
    local process
    process=$(cat "/run/$unit.pid")
    kill "$process"
    while is_running "$process"; do sleep 0.05; done ;;
  restart) systemctl stop "$unit" && systemctl start "$unit" ;;
  daemon-reload) ;;
  *) return 1 ;;
  esac
}
is_running() { grep -qs '^State:.[^Z]' "/proc/$1/status"; }

# on HOST COMMAND...: runs a command on another machine.
on() {
  nsenter --mount --uts --net --target "$(cat "$LAB/$1/holder")" bash -ec '. /run/guide/shell.sh; "$@"' bash "${@:2}"
}

# Prints the page's block of this language with this number.
block() { awk -v fence='```'"$1" -v n="${2:-1}" '/^```/ { on = $0 == fence && ++seen == n; next } on' /run/guide/page.md; }

# Adds entries to the daemon's file.
configure() { sed -i "s|^{|{$1, |" "/etc/${2:-swarm}/daemon.json"; }

# Loads the stand-in for all images. Its `ping` never leaves the lab.
images() {
  [ -e "$LAB/image.tar" ] || (
    mkdir -p "$LAB"/image/root && cd "$LAB/image/root"
    mkdir -p bin etc/nginx srv tmp usr/local/bin usr/share/nginx/html var/log
    busybox --install -s bin
    cp --parents --remove-destination "$(readlink bin/sh)" .
    echo root:x:0:0:root:/:/bin/sh >etc/passwd
    echo stand-in | tee etc/nginx/nginx.conf etc/zone usr/share/nginx/html/{index.html,ready} >/dev/null
    ln -s zone etc/localtime
    program() { printf '#!/bin/sh\n%s\n' "$2" >"usr/local/bin/$1" && chmod +x "usr/local/bin/$1"; }
    program serve 'trap "exit 0" TERM; echo serving; httpd -f -v -h /usr/share/nginx/html & wait $!'
    program sleep 'trap "exit 0" TERM; /bin/sleep "$@" & wait $!'
    program ping '[ "$1" != docker.com ] || set 127.0.0.1; exec /bin/ping "$@"'
    tar -cf ../layer.tar . && cd ..
    printf '{"architecture": "%s", "os": "linux", "created": "2020-01-01T00:00:00Z", "history": [{}],
      "config": {"Cmd": ["serve"]}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
      "$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')" "$(sha256sum layer.tar | cut -d ' ' -f 1)" >config.json
    names=$(printf '"%s:latest",' alpine busybox nginx postgres redis my/{app,trainer})
    echo '[{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": ['"$names"' "alpine:3.20", "my/app:1"]}]' >manifest.json
    tar -cf ../image.tar config.json manifest.json layer.tar
  )
  docker load --quiet --input "$LAB/image.tar"
}

# Starts our daemon, or dockerd, with the images.
engine() { systemctl start swarm; images; }
stock_engine() { export DOCKER_HOST=unix:///run/docker.sock; systemctl start docker; images; }
# Starts dockerd for standalone Swarm.
pool_engine() { configure '"hosts": ["unix:///run/docker.sock", "tcp://0.0.0.0:2375"], "tls": false' docker; stock_engine; }

# Makes a swarm of this machine, which comes first, and workers.
swarm_of() {
  engine
  docker swarm init --advertise-addr "$(cat "$HERE/address")"
  for host in "${@:2}"; do on "$host" engine; join "$host"; done
}
join() { on "$1" docker swarm join --token "$(docker swarm join-token -q "${2:-worker}")" "$(cat "$HERE/address"):2377"; }
token() { on "$1" docker swarm join-token -q "${2:-worker}"; }
node_is() { docker node inspect --format '{{.Status.State}} {{with .ManagerStatus}}{{.Reachability}}{{end}}' "$1" | grep -qw "$2"; }

# Creates a service without waiting for it.
service() { docker service create --detach --no-resolve-image --name "$@"; }
# runs SERVICE COUNT [NODE]: whether so many tasks run.
runs() { [ "$(docker service ps --format '{{.Node}} {{.CurrentState}}' "$1" | grep -c "${3:-} Running")" = "$2" ]; }
printed() { grep -q -- "$1" "$OUTPUT"; }
has_new_cli() { [ "$(docker --version | sed -E 's/[^0-9]*([0-9]+).*/\1/')" -ge 26 ]; }

# Starts a registry on this machine, under the names in /etc/hosts. It comes before the daemon.
registry() {
  configure '"insecure-registries": ["registry.example.org", "registry.example.com"]'
  echo '{version: 0.1, storage: {filesystem: {rootdirectory: /var/lib/registry}}, http: {addr: "127.0.0.1:80"}}' >registry.yml
  setsid docker-registry serve registry.yml &>/var/log/registry </dev/null &
  until curl -sf http://127.0.0.1/v2/; do sleep 0.05; done
}

# Starts etcd on this machine.
store() {
  local url=http://$(cat "$HERE/address"):2379
  setsid etcd --data-dir /var/lib/etcd --listen-client-urls "$url" --advertise-client-urls "$url" &>/var/log/etcd </dev/null &
  until curl -sf "$url/health"; do sleep 0.05; done
}

# Makes ca.pem, and server.pem and client.pem for these addresses, with their keys.
certificates() {
  local key='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
  openssl req -x509 $key -keyout ca-key.pem -out ca.pem -days 800 -subj /CN=ca
  printf 'subjectAltName=%s\nextendedKeyUsage=serverAuth,clientAuth\n' "$1" >extensions
  for name in server client; do
    openssl req -new $key -keyout $name-key.pem -out $name.csr -subj /CN=$name
    openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca-key.pem -CAcreateserial -extfile extensions -out $name.pem
  done
}

# Makes an image of this name from the machine's Traefik. Some builds of it need the dynamic loader.
traefik_image() {
  local program
  program=$(command -v traefik)
  tar --create --dereference "$program" $(ldd /bin/sh | grep -o '/[^ ]*') |
    docker import --change "ENTRYPOINT [\"$program\"]" - "$1"
}

# Runs curl with these arguments ten times a second, until the file requests.end exists.
steady_requests() {
  setsid bash -c 'until [ -e requests.end ]; do
    curl --silent --show-error --fail --max-time 10 "$@" &>>requests.ok || touch requests.lost; sleep 0.1
  done' bash "$@" &>/dev/null </dev/null &
}

# Starts Pebble on this host, to which all names lead for it. Writes the root of its certificates to acme-root.pem.
acme_server() {
  local address
  address=$(cat "$HERE/address")
  certificates "IP:127.0.0.1,IP:$address"
  dnsmasq -C /dev/null --no-resolv --pid-file --port 8053 --local=/org/ --address="/org/$address"
  echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": "127.0.0.1:15000", "httpPort": 80,
    "tlsPort": 443, "certificate": "server.pem", "privateKey": "server-key.pem"}}' >pebble.json
  PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 setsid pebble -config pebble.json -dnsserver 127.0.0.1:8053 &>/var/log/pebble </dev/null &
  until curl -sf --cacert ca.pem -o acme-root.pem https://127.0.0.1:15000/roots/0; do sleep 0.05; done
}
