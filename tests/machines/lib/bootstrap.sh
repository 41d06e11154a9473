# shellcheck shell=bash
# Makes Debian root file systems for any architecture, and caches what is built from them.

# cached DIRECTORY FINGERPRINT COMMAND...: runs the command to fill the directory, unless it has done so for this fingerprint.
cached() {
  local directory=$1
  local fingerprint
  fingerprint=$(sha256sum <<<"$2")
  [ "$(cat "$directory/fingerprint" 2>/dev/null)" != "$fingerprint" ] || return 0
  rm -rf --one-file-system "$directory"
  mkdir -p "$directory"
  "${@:3}"
  echo "$fingerprint" >"$directory/fingerprint"
}

# bootstrap RELEASE ARCHITECTURE DIRECTORY OPTION...: runs mmdebstrap with the mirror and the apt options of this host.
bootstrap() {
  local mirror options
  # shellcheck disable=SC2016 # apt expands this.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 'Created-By: Packages' | sed -n 1p)
  options=$(apt-config dump | grep -E '^Acquire::(Check-|https?::Proxy)' || true)
  # Without a mirror, as on Ubuntu, mmdebstrap uses Debian's own.
  mmdebstrap --quiet --architectures="$2" ${options:+"--aptopt=$options"} --dpkgopt=force-unsafe-io \
    "${@:4}" "$1" "$3" ${mirror:+"deb $mirror $1 main"}
}

# Lets this host run the programs of an architecture. Where systemd runs, installing qemu-user-static has done that.
enable_architecture() {
  local handlers=/proc/sys/fs/binfmt_misc
  local -A emulators=([amd64]=qemu-x86_64 [arm64]=qemu-aarch64)
  ! arch-test "$1" >/dev/null || return 0
  mountpoint -q $handlers || mount -t binfmt_misc binfmt_misc $handlers
  [ -e "$handlers/${emulators[$1]}" ] || cat "/usr/lib/binfmt.d/${emulators[$1]}.conf" >$handlers/register
}
