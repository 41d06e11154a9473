# shellcheck shell=bash
# Starts, snapshots and reboots the virtual machine, and reaches it through SSH.

boot_patience=600

# Boots from the image. All writes go to temporary files, which end with QEMU.
power_on() {
  local emulator console tap
  local cards=()
  local accelerator=tcg
  [ "$architecture" != "$host_architecture" ] || accelerator=${ACCELERATOR:-tcg}
  case $architecture-$accelerator in
  # QEMU 7.2 corrupts the flags after cmpxchg16b, which sometimes makes Linux 6.12 panic.
  # Without SSSE3, programs use ciphers and digests that are emulated two to three times as fast.
  amd64-*) emulator=(qemu-system-x86_64 -cpu 'qemu64,-cx16') console=ttyS0 ;;
  arm64-tcg) emulator=(qemu-system-aarch64 -machine virt -cpu cortex-a72) console=ttyAMA0 ;;
  arm64-kvm) emulator=(qemu-system-aarch64 -machine 'virt,gic-version=host' -cpu host) console=ttyAMA0 ;;
  esac

  for tap in "${taps[@]}"; do
    cards+=(-netdev "tap,id=$tap,ifname=$tap,script=no,downscript=no"
      -device "virtio-net-pci,netdev=$tap,romfile=,mac=52:54:00:0${#cards[@]}:00:${machine_address: -2}")
  done

  mkdir -p "$state" "$sockets"
  power_off
  truncate --size=4G "$state/second-disk"
  TMPDIR=$state "${emulator[@]}" -accel "$accelerator" -smp 1 -m 2048 -nodefaults -display none -daemonize \
    -monitor "unix:$sockets/monitor.sock,server,nowait" \
    -chardev "file,id=console,path=$console_log,append=on" -serial chardev:console \
    -kernel "$image/kernel" -initrd "$image/initrd" \
    -append "root=/dev/vda rw console=$console quiet net.ifnames=0 mitigations=off $kernel_arguments" \
    -drive "file=$image/disk,format=raw,if=virtio,snapshot=on" \
    -drive "file=$state/second-disk,format=raw,if=virtio,snapshot=on" \
    "${cards[@]}" -device virtio-rng-pci 3>&-
  await_boot
}

power_off() {
  disconnect
  machine_is_on || return 0
  monitor quit
  eventually fails_with '' machine_is_on
}

# Halts the machine at once. With `restore_power`, it boots and has lost all that was not on its disk.
cut_power() {
  disconnect
  monitor stop
}

restore_power() {
  monitor system_reset
  monitor cont
  await_boot
}

machine_is_on() {
  monitor 'info status' &>/dev/null
}

await_boot() {
  patience=$boot_patience eventually connect
  # A unit that failed is no reason to stop here: the scenarios check those that matter.
  machine systemctl is-system-running --wait || machine systemctl --failed
}

# Reboots through systemd. Sets `shutdown_seconds` to the time until the kernel restarted the machine.
reboot_machine() {
  local start=$SECONDS
  local restarts
  restarts=$(count_restarts)
  machine systemctl reboot || true
  disconnect
  patience=$boot_patience eventually prints $((restarts + 1)) count_restarts
  # shellcheck disable=SC2034
  shutdown_seconds=$((SECONDS - start))
  await_boot
}

count_restarts() {
  grep -ac 'reboot: Restarting system' "$console_log" || true
}

save_snapshot() {
  disconnect
  lacks Error monitor "savevm $1"
}

restore_snapshot() {
  disconnect
  lacks Error monitor "loadvm $1"
  eventually connect
  # The machine's clock has gone back with the snapshot, and certificates of the peer would not be valid yet.
  machine date --set "@$(date +%s.%N)"
}

# Runs a command of QEMU's monitor. QEMU closes the connection when it has finished the command.
monitor() {
  socat -t 300 - "UNIX-CONNECT:$sockets/monitor.sock" <<<"$1"
}

# machine SCRIPT, or machine PROGRAM ARGUMENT...: runs it in the machine as root.
machine() {
  local script=$1
  [ $# = 1 ] || script=${*@Q}
  ssh_machine "$script"
}

# Opens the connection that all commands share. It also forwards the sockets of our daemon and of a stock one.
connect() {
  ssh_machine -o ControlMaster=yes -o StreamLocalBindUnlink=yes -f -N \
    -L "$sockets/machine.sock:/run/swarm.sock" -L "$sockets/stock.sock:/run/docker.sock" &>>"$logs/ssh.log" 3>&-
}

disconnect() {
  ssh_machine -O exit &>/dev/null || true
  rm -f "$sockets/ssh.sock"
}

ssh_machine() {
  ssh -F none -i "$image/key" -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
    -o LogLevel=ERROR -o ConnectTimeout=20 -o ServerAliveInterval=30 -o KexAlgorithms=curve25519-sha256 \
    -o "ControlPath=${control_path:-$sockets/ssh.sock}" "root@$machine_address" "$@"
}
