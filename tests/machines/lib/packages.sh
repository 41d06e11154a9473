# shellcheck shell=bash
# Provides the Debian packages under test: those that the environment names, or else new builds.

# The release that the scenario `upgrade` starts from.
released_commit=a07f7e5b
# The architectures that this run has built a package for.
built=()

# Sets `package` for the machine, `peer_package` for the node beside it, and `released_package` if a scenario needs it.
find_packages() {
  local checkout=$source_directory/../..
  mkdir -p "$cache/packages"

  package=${PACKAGE:-$cache/packages/$architecture.deb}
  [ -n "${PACKAGE:-}" ] || build_package "$architecture"
  require_architecture "$package" "$architecture"

  peer_package=${PEER_PACKAGE:-$package}
  if [ -z "${PEER_PACKAGE:-}" ] && [ "$architecture" != "$host_architecture" ]; then
    peer_package=$cache/packages/$host_architecture.deb
    build_package "$host_architecture"
  fi
  require_architecture "$peer_package" "$host_architecture"

  [[ " ${scenarios[*]} " == *" upgrade "* ]] || return 0
  released_package=${RELEASED_PACKAGE:-$cache/packages/$released_commit.deb}
  [ -n "${RELEASED_PACKAGE:-}" ] || [ -e "$released_package" ] || build_released_package
  require_architecture "$released_package" "$architecture"
}

require_architecture() {
  [ "$(dpkg-deb --field "$1" Architecture)" = "$2" ] || die "$1 is not a package for $2"
}

build_package() {
  local wanted=$1
  local options=("${build_options[@]}")
  [[ " ${built[*]} " != *" $wanted "* ]] || return 0
  [ "$wanted" = "$host_architecture" ] || options+=(--arch "$wanted")
  "$checkout/dev" package "${options[@]}" >/dev/null
  # The next build may empty the directory of this one.
  local output=${CARGO_TARGET_DIR:-$checkout/target}/package machine=x86_64
  [ "$wanted" = amd64 ] || machine=aarch64
  cp "$output"/*_"$wanted".deb "$cache/packages/$wanted.deb"
  cp "$output"/*."$machine".rpm "$cache/packages/$wanted.rpm"
  cp "$output"/swarm_*_"$wanted".tar.gz "$cache/packages/$wanted.tar.gz"
  built+=("$wanted")
}

build_released_package() {
  step "Building the package of the release $released_commit (about 10 minutes, once)"
  local sources=$cache/packages/$released_commit
  mkdir -p "$sources"
  git -C "$checkout" archive "$released_commit" | tar -x -C "$sources"
  CARGO_TARGET_DIR=$sources/target "$sources/dev" package --quick >/dev/null
  mv "$sources"/target/package/*.deb "$released_package"
  rm -rf "$sources"
}
