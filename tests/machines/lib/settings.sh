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
companion_address=192.168.99.106
third_address=192.168.99.107

# Reads the definition of the machine with this name.
load_definition() {
  name=$1
  [ -f "$source_directory/definitions/$name" ] || die "there is no machine '$name'; see tests/machines/definitions"
  # The image is kept between runs, the state is removed with the machine, and the logs stay until its next start.
  image=$cache/$name/image
  state=$cache/$name/state
  logs=$cache/$name/logs
  # What the machines in one sandbox can't share.
  sockets=/run console_log=$logs/console.log taps=(machine stock)
  companions=()
  # shellcheck source=/dev/null
  . "$source_directory/definitions/$name"
}

# with_machine NAME COMMAND...: runs the command for one of the further virtual machines that the definition names.
with_machine() (
  local first_state=$state first_logs=$logs
  load_definition "$1"
  state=$first_state/$name logs=$first_logs
  sockets=/run/$name console_log=$logs/$name-console.log taps=("$name")
  "${@:2}"
)

# with_companions COMMAND...: runs the command for each of them.
with_companions() {
  local companion
  for companion in "${companions[@]}"; do
    with_machine "$companion" "$@"
  done
}

step() {
  echo "==> $*" >&2
}

die() {
  echo "machines: $*" >&2
  exit 1
}
