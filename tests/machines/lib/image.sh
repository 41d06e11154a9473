# shellcheck shell=bash
# Builds the disk, the kernel and the SSH key of a machine from its definition. The disk has no part of swarm.

common_packages=(systemd-sysv udev dbus kmod openssh-server nftables iptables iproute2 procps)

# Builds the image unless the cache has it. Only the parts of the definition that shape the image count as a change.
ensure_image() {
  cached "$image" "$(
    cat "$source_directory/lib/image.sh"
    declare -p release architecture packages machine_address server_address
    declare -f customize_image
  )" build_image
}

build_image() {
  local root=$image/root
  step "Building the image of $name ($build_duration)"
  enable_architecture "$architecture"
  # An initial RAM disk with only the drivers of the root file system is quicker to make and to boot.
  # shellcheck disable=SC2016 # mmdebstrap passes the root as $1.
  bootstrap "$release" "$architecture" "$root" --variant=apt --include="${common_packages[*]} ${packages[*]}" \
    --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"' \
    --setup-hook='echo MODULES=list >"$1/etc/initramfs-tools/conf.d/machine"' \
    --setup-hook='printf "%s\n" virtio_pci virtio_blk crc32c_generic ext4 >"$1/usr/share/initramfs-tools/modules.d/machine"'

  ssh-keygen -q -t ed25519 -N '' -C machines -f "$image/key"
  install -D -m 600 "$image/key.pub" "$root/root/.ssh/authorized_keys"
  configure_system "$root"
  hide_stock_engine "$root"
  customize_image "$root"

  cp "$root"/boot/vmlinuz-* "$image/kernel"
  cp "$root"/boot/initrd.img-* "$image/initrd"
  mke2fs -q -t ext4 -d "$root" "$image/disk" 8G >/dev/null
  rm -rf --one-file-system "$root"
}

configure_system() {
  local root=$1
  echo machine >"$root/etc/hostname"
  echo '127.0.0.1 localhost machine' >"$root/etc/hosts"
  echo '/dev/vda / ext4 defaults 0 0' >"$root/etc/fstab"
  rm -f "$root/etc/resolv.conf"
  echo "nameserver $server_address" >"$root/etc/resolv.conf"
  cat >"$root/etc/systemd/network/eth0.network" <<END
[Match]
Name=eth0

[Network]
Address=$machine_address/24
Gateway=$server_address
DNS=$server_address
Domains=corp.test
LinkLocalAddressing=no
END
  in_image "$root" systemctl --quiet enable systemd-networkd
  # Housekeeping would take the only processor at random times.
  rm -f "$root"/etc/systemd/system/timers.target.wants/*
  # The machine has no package lists, and must not look for any.
  : >"$root/etc/apt/sources.list"
}

# Our daemon leaves Docker's paths alone if it finds a dockerd in /usr. `start_stock_engine` moves it back.
hide_stock_engine() {
  local root=$1
  [ -e "$root/usr/sbin/dockerd" ] || return 0
  mv "$root/usr/sbin/dockerd" "$root/opt/dockerd"
  in_image "$root" systemctl --quiet disable docker.service docker.socket containerd.service
}

# in_image ROOT COMMAND...: runs a program of the image, out of reach of this host's network and firewall.
in_image() {
  unshare --net --pid --fork --root="$1" --mount-proc "${@:2}"
}
