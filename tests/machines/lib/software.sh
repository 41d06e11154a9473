# shellcheck shell=bash
# Builds the file systems of the containers' images from Debian's packages, with only the programs that scenarios run.
# The settings of each image are in files/NAME.instructions.

postgres_directory=/usr/lib/postgresql/15

ensure_software() {
  local directory=$cache/software/$1
  cached "$directory" "$(cat "$source_directory/lib/software.sh" "$source_directory"/files/*.conf)" build_software "$1" "$directory"
}

build_software() {
  local debian=$2/debian
  local software root
  step "Building the images of containers for $1 (about a minute)"
  enable_architecture "$1"
  bootstrap bookworm "$1" "$debian" --variant=extract --include=busybox-static,nginx,postgresql-15,socat
  for software in busybox nginx postgres socat; do
    root=$2/$software
    add_busybox
    [ $software = busybox ] || "add_$software"
    tar -C "$root" --numeric-owner -cf "$root.tar" .
    rm -rf --one-file-system "$root"
  done
  rm -rf --one-file-system "$debian"
}

add_busybox() {
  mkdir -p "$root"/{bin,etc,tmp}
  chmod 1777 "$root/tmp"
  cp "$debian/bin/busybox" "$root/bin/"
  for applet in $(chroot "$root" /bin/busybox --list | grep -vx busybox); do
    ln -s busybox "$root/bin/$applet"
  done
  printf '%s\n' root:x:0:0::/:/bin/sh nginx:x:101:101::/:/bin/sh postgres:x:999:999::/:/bin/sh >"$root/etc/passwd"
  printf '%s\n' root:x:0: nginx:x:101: postgres:x:999: >"$root/etc/group"
}

add_nginx() {
  add_programs /usr/sbin/nginx
  install -D -m 644 -t "$root/etc/nginx" "$source_directory"/files/*.conf
  install -d -o 101 -g 101 "$root/var/lib/nginx"
  install -d "$root/usr/share/nginx/html"
}

add_postgres() {
  local data=/var/lib/postgresql/data
  add_programs $postgres_directory/bin/{postgres,initdb,psql} $postgres_directory/lib/{plpgsql,dict_snowball}.so
  (cd "$debian" && cp -a --parents usr/share/postgresql/15 usr/share/zoneinfo/{UTC,Etc} "$root")
  rm -rf "$root/usr/share/postgresql/15/man"
  install -d -o 999 -g 999 "$root/var/run/postgresql"
  install -d -o 999 -g 999 -m 700 "$root$data"
  # The database is made here, since that would take minutes in the machine. `initdb` needs a /dev/null.
  install -D -m 666 /dev/null "$root/dev/null"
  unshare --ipc chroot --userspec=999:999 "$root" /bin/env -i TZ=UTC $postgres_directory/bin/initdb --pgdata $data \
    --auth trust --no-sync --no-locale --wal-segsize 1 >/dev/null
  printf '%s\n' 'jit = off' 'shared_buffers = 16MB' 'dynamic_shared_memory_type = posix' >>"$root$data/postgresql.conf"
  rm -r "${root:?}/dev"
}

add_socat() {
  add_programs /usr/bin/socat
}

# Copies programs with the shared libraries that they load. The loader lists those, as it does for `ldd`.
add_programs() {
  local program file
  for program in "$@"; do
    for file in "$program" $(libraries_of "$program"); do
      chroot "$debian" /bin/busybox cat "$file" | install -D /dev/stdin "$root$file"
    done
  done
}

libraries_of() {
  [[ $1 != *.so ]] || return 0
  chroot "$debian" /bin/busybox env LD_TRACE_LOADED_OBJECTS=1 "$1" | grep -o '/[^ ]*'
}

# Makes archives for `docker load` with the images of `files/operator`. Their PostgreSQL is laid out like the official image.
ensure_site_images() {
  local recipes=$source_directory/../../crates/testing/testkit/images
  cached "$cache/site-images" "$(cat "$recipes/build"; declare -f build_site_images; restic version)" build_site_images "$cache/site-images"
}

build_site_images() {
  mkdir -p "$1"/{postgres,restic}
  "$recipes/build" postgres "$1/postgres"
  pack_image "$1/postgres" <"$recipes/postgres/config.json"
  cp "$cache/software/$host_architecture/busybox.tar" "$1/restic/0.tar"
  # restic needs no library, but some builds need the loader.
  tar -cf "$1/restic/1.tar" --dereference --directory / --transform 's|.*/restic$|bin/restic|' "$(command -v restic | cut -c 2-)" \
    "$(ldd /bin/sh | grep -o '/lib.*/ld-[^ ]*' | cut -c 2-)"
  pack_image "$1/restic" <<<'{"Env": ["PATH=/bin"]}'
}

# pack_image DIRECTORY: packs the layers in the directory as DIRECTORY.tar, with the settings on the standard input.
pack_image() (
  cd "$1" || exit
  jq --arg architecture "$host_architecture" --arg sums "$(sha256sum ./*.tar)" \
    '{$architecture, os: "linux", config: ., rootfs: {type: "layers", diff_ids: ["sha256:" + ($sums | scan("[0-9a-f]{64}"))]}}' >config.json
  jq --null-input --arg name "127.0.0.1:5000/${1##*/}:latest" \
    '[{Config: "config.json", RepoTags: [$name], Layers: $ARGS.positional}]' --args -- *.tar >manifest.json
  tar -cf "$1.tar" --remove-files -- *
)
