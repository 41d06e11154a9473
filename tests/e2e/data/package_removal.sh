# usage: unshare --mount --pid --net --fork sh package_removal.sh POSTRM COMMANDS
# Runs the commands in an empty root, which has the host's programs read-only and the package's script as /postrm.
# debconf answers that the data should be deleted.
set -e
exec 3<"$1"
mount -t tmpfs root /mnt
cd /mnt
mkdir -p usr proc dev run srv var/lib etc/alternatives old
cat <&3 >postrm
chmod +x postrm
mknod dev/null c 1 3
for name in bin sbin lib lib64; do ln -s usr/$name $name; done
mount --bind -o ro /usr usr
mount --bind -o ro /etc/alternatives etc/alternatives
mount -t proc proc proc
mount -t tmpfs debconf usr/share/debconf
echo 'db_input() { :; }; db_go() { :; }; db_get() { RET=true; }; db_purge() { :; }' >usr/share/debconf/confmodule
pivot_root . old
umount --lazy /old
exec sh -exc "$2"
