# What the scripts of build_clients.rs share. They start in an empty folder, and each defines `build`.
set -eEuo pipefail
trap 'echo "failed at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR

# Runs a command, and keeps what it prints in $said.
passes() { said=$("$@" 2>&1) || { echo "failed: $*"$'\n'"$said" >&2; exit 1; }; }
fails() { ! said=$("$@" 2>&1) || { echo "must fail: $*"$'\n'"$said" >&2; exit 1; }; }
says() { for text; do [[ $said == *"$text"* ]] || { echo "no \"$text\" in:"$'\n'"$said" >&2; exit 1; }; done; }
prints() { passes "${@:2}"; [ "$said" = "$1" ] || { echo "${*:2} printed \"$said\", not \"$1\"" >&2; exit 1; }; }
await() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; echo "never true: $*" >&2; exit 1; }

# Enters a new context, whose Dockerfile has these lines.
context() { cd "$(mktemp -d "$HOME/context.XXXX")"; printf '%s\n' "$@" >Dockerfile; }
inside() { docker run --rm --network none "$@"; }
id_of() { docker image inspect --format '{{.Id}}' "$1"; }

# A step that runs until it is stopped, and that no other test has.
ENDLESS="sleep 9$$$RANDOM"
step_runs() { pgrep -xf "$ENDLESS"; }
step_ended() { ! step_runs; }

# The options that all clients have.
check_options() {
  context 'FROM alpine AS first' 'ARG WORD' 'COPY file /' 'RUN echo $WORD >>/file' 'CMD ["cat", "/file"]' 'FROM alpine' 'RUN false'
  echo one >file
  local flags=(--target first --build-arg WORD=two --label a=b --platform "linux/$(docker version --format '{{.Server.Arch}}')")
  passes build "${flags[@]}" -t a -t team/b:1 --iidfile "$HOME/id" .
  prints $'one\ntwo' inside team/b:1
  prints "$(<"$HOME/id") b" docker image inspect --format '{{.Id}} {{.Config.Labels.a}}' a
  local since=$(date +%s.%N)
  passes build "${flags[@]}" .
  says "$CACHED"
  # Older clients do not get this event.
  prints "create $(id_of a)" env DOCKER_API_VERSION=1.46 docker events --since "$since" --until "$(date +%s.%N)" \
    --filter type=image --format '{{.Action}} {{.Actor.ID}}'
  passes build "${flags[@]}" --quiet .
  says "$(id_of a)"
  echo uno >file
  passes build "${flags[@]}" -t a .
  prints $'uno\ntwo' inside a
  tar -czf "$HOME/context.tgz" .
  passes build "${flags[@]}" -t archive - <"$HOME/context.tgz"
  prints $'uno\ntwo' inside archive

  context 'FROM alpine' 'RUN echo "<$(grep -c "10.1.2.3.*there" /etc/hosts) $(ls /sys/class/net | xargs) $(ulimit -n)>"'
  for _ in 1 2; do
    passes build --no-cache --add-host there:10.1.2.3 --network none --ulimit nofile=321 .
    says '<1 lo 321>'
  done
  passes build --no-cache --network host - <Dockerfile
  says swarm0
  passes build --cache-from alpine .
  says 'importing cache manifest from alpine' 'it has no cache'

  context 'FROM alpine' 'NOPE a'
  fails build .
  says 'line 2' NOPE
  fails build --tag UPPER .

  context 'FROM alpine' "RUN $ENDLESS"
  for signal in TERM KILL; do
    setsid "${BUILD[@]}" . >/dev/null 2>&1 &
    await step_runs
    kill -$signal -- -$!
    await step_ended
  done
}

# The credentials reach the registry from the client's configuration.
log_in() {
  passes docker login --username user --password secret "$REGISTRY"
  docker tag alpine "$REGISTRY/base"
  passes docker push "$REGISTRY/base"
}

check_pull() {
  context "FROM $REGISTRY/base" 'RUN true'
  passes docker logout "$REGISTRY"
  passes build .
  fails build --pull .
  log_in
  passes build --pull .
}

# What needs a session.
check_session() {
  context 'FROM alpine' 'COPY . /c'
  mkdir -p deep/er
  echo secret >deep/ignoré
  printf 'deep/ignoré\nDockerfile\n.dockerignore\n' >.dockerignore
  ln -s /etc/passwd outside
  echo hard >deep/er/one
  ln deep/er/one two
  mkfifo fifo
  mknod null c 1 3
  python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind("socket")'
  passes build -t odd .
  prints 'deep:d fifo:p null:c outside:l socket:- two:- deep/er:d' \
    inside -w /c odd sh -c 'for f in * deep/*; do echo $f:$(stat -c %A $f | cut -c1); done | xargs'
  prints hard inside odd cat /c/two

  context 'FROM alpine' \
    'RUN --mount=type=secret,id=word,required echo "<$(wc -c </run/secrets/word)>"' \
    'RUN --mount=type=ssh,required --mount=target=/c sh /c/list-keys'
  # The image has no SSH client, so the context brings this machine's.
  cp -L /usr/bin/ssh-add $(ldd /usr/bin/ssh-add | grep -o '/[^ ]*') .
  echo "/c/$(echo ld-linux*) --library-path /c /c/ssh-add -l" >list-keys
  printf hidden >"$HOME/word"
  ssh-keygen -q -t ed25519 -N '' -f "$HOME/key"
  fails build .
  says word
  passes build --secret "id=word,src=$HOME/word" --ssh "default=$HOME/key" .
  says '<6>' ED25519

  context 'FROM alpine AS made' 'RUN mkdir -p /o/d && seq 100000 >/o/d/f && ln /o/d/f /o/h && ln -s d/f /o/l' 'FROM scratch' 'COPY --from=made /o /'
  passes build --output "type=local,dest=$HOME/out" .
  prints "$(seq 100000 | cksum)" cksum <"$HOME/out/l"
  cmp "$HOME/out/h" "$HOME/out/d/f"
  passes build --output "type=tar,dest=$HOME/out.tar" .
  prints "$(seq 100000 | cksum)" sh -c 'tar -xOf ~/out.tar d/f | cksum'
  fails build --output type=image,compression=zstd .
  says 'compression=zstd is not supported'
}

# Leaves the daemon with the base image only, like a new machine of a CI pipeline.
forget_builds() {
  docker images --quiet --no-trunc | sort -u | sed "/$(id_of alpine)/d" | xargs -r docker rmi --force >/dev/null
  await is_cache_pruned
}
is_cache_pruned() { docker builder prune --all --force; docker system df --format '{{.Type}} {{.TotalCount}}' | grep -x 'Build Cache 0'; }

# Two stages. Each command writes a random word into a file of the result.
staged_context() {
  local random='cat /proc/sys/kernel/random/uuid'
  context 'FROM alpine AS make' "RUN $random >/tools" 'COPY source /' "RUN $random >/made" \
    'FROM alpine' 'WORKDIR /tmp' "RUN rm /bin/vi; $random >/first" 'COPY --from=make /tools /made /' 'COPY page /' "RUN $random >/last"
  echo 1 >source
  echo 1 >page
}
words() { inside "$1" sh -c 'test ! -e /bin/vi && grep "" /tools /made /first /last'; }
# reran FILES IMAGE: the image has other words than $before in exactly these files.
reran() { passes words "$2"; prints "$1" sh -c 'echo "$1" | grep -vxF "$2" | cut -d: -f1 | xargs' - "$said" "$before"; }
