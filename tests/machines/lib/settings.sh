# shellcheck shell=bash disable=SC2034
# The directories and addresses that all parts share, and how they report progress and give up.

source_directory=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
cache=$(realpath -m "${CARGO_TARGET_DIR:-$source_directory/../../target}/machines")
host_architecture=$(dpkg --print-architecture)

# The test network. It exists only in a network namespace, and has no route out.
subnet=192.168.99.0/24
server_address=192.168.99.1
machine_address=192.168.99.101
peer_address=192.168.99.102
stock_address=192.168.99.103
chief_address=192.168.99.104
laptop_address=192.168.99.105

# Reads the definition of the machine with this name.
load_definition() {
  name=$1
  [ -f "$source_directory/definitions/$name" ] || die "there is no machine '$name'; see tests/machines/definitions"
  # The image is kept between runs, the state is removed with the machine, and the logs stay until its next start.
  image=$cache/$name/image
  state=$cache/$name/state
  logs=$cache/$name/logs
  # shellcheck source=/dev/null
  . "$source_directory/definitions/$name"
}

step() {
  echo "==> $*" >&2
}

die() {
  echo "machines: $*" >&2
  exit 1
}
