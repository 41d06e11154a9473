# Turns a host of the lab into a machine with files of its own, so that commands can use the usual paths.
# Runs in the host's namespaces: machine.sh FOLDER ADDRESS EXECUTABLE PAGE REPOSITORY
set -eu
here=$1 address=$2 executable=$3 page=$4 repository=$5
lab=$(dirname "$here")

ip link set lo up

mount -n -t tmpfs tmpfs /run
[ -L /var/run ] || mount --bind /run /var/run
for folder in /etc /usr/bin /usr/local/bin; do
  mkdir -p /run/guide/{upper,work}$folder
  mount -t overlay -o lowerdir=$folder,upperdir=/run/guide/upper$folder,workdir=/run/guide/work$folder overlay $folder
done
rm -rf /etc/{docker,swarm,hosts,resolv.conf} /usr/{,local/}bin/swarm
touch /etc/resolv.conf
printf '127.0.0.1 localhost registry.example.org registry.example.com ca.example.org\n%s %s\n' "$address" "$(hostname)" >/etc/hosts
mkdir -p /etc/{docker,swarm} /run/docker/plugins "$here/plugins" "$lab/work"
mount --bind "$here/plugins" /run/docker/plugins
echo '{"debug": false}' | tee /etc/docker/daemon.json >/etc/swarm/daemon.json

# The repository and the executable may be below one of the folders that are replaced.
mkdir /run/guide/bin
mount -o bind,ro "$(dirname "$executable")" /run/guide/bin
ln -s "/run/guide/bin/$(basename "$executable")" /usr/bin/swarm
cp "$(dirname "$0")"/shell.sh "$repository"/{tests/e2e/data/plugin.py,packaging/files/swarm.service} /run/guide
cp "$page" /run/guide/page.md
for folder in /var/lib /var/log /mnt /srv /root; do
  mkdir -p "$here/files$folder"
  [ ! -d $folder ] || mount --bind "$here/files$folder" $folder
done

echo "$address" >"$here/address"
# The process that keeps the namespaces is the oldest one in them.
pgrep --oldest --ns $$ --nslist mnt >"$here/holder"
echo "export HERE=$here LAB=$lab OUTPUT=$lab/output HOME=/root DOCKER_HOST=unix:///run/swarm.sock" >/run/guide/variables
