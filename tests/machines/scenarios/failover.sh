# shellcheck shell=bash
# The machine has a slot's data, and the peer its standby. Without a lease, the freezer of cgroup v2 holds the container, even
# after systemd has cleaned up behind a killed daemon. The image exists only on the machine.

writes=/var/lib/swarm/volumes/db/_data/writes

cut_off() {
  machine nft -f - <<END
table ip cut {
  chain input { type filter hook input priority -300; ip saddr $peer_address drop; }
  chain output { type filter hook output priority -300; ip daddr $peer_address drop; }
}
END
}

reconnect() {
  machine nft delete table ip cut
}

is_frozen() {
  shows 'frozen 1' machine cat "/sys/fs/cgroup$cgroup/cgroup.events"
}

last_write() {
  machine tail -n 1 $writes
}

form_swarm peer docker
docker tag localhost/busybox localhost/db
peer node update --availability pause peer
# shellcheck disable=SC2016
create_service db --mount source=db,target=/db --label swarm.volumes=move --label swarm.volumes.standby=30s \
  --label swarm.volumes.standby.max-pause=20s --label swarm.volumes.failover=10m --health-cmd true --health-timeout 20s \
  --health-interval 5s --health-retries 1 \
  localhost/db sh -c 'trap "echo term >>/db/writes; exit" TERM; while :; do echo "$HOSTNAME $(date +%s)" >>/db/writes; sleep 0.5; done'
eventually runs_on db machine
peer node update --availability active peer
container=$(docker ps --quiet --filter 'name=^db[.]')
cgroup=$(machine cut -d : -f 3 "/proc/$(inspect "$container" .State.Pid)/cgroup")
eventually machine pgrep -x swarm-fence
eventually shows standby peer volume ls

# A paused virtual machine may notice the lost time only on its wall clock.
cut_off
machine date --set "@$(($(date +%s) + 40))"
patience=10 check "a jump of the clock freezes the container" eventually is_frozen
machine date --set "@$(date +%s.%N)"
reconnect
check "it goes on afterwards" eventually lacks "^$(last_write)\$" last_write
check "its task is not replaced" prints "$container" docker ps --quiet --filter 'name=^db[.]'

watchdog=$(machine pgrep -x swarm-fence)
machine kill -KILL "$watchdog"
check "the daemon replaces its watchdog" eventually lacks "^$watchdog\$" machine pgrep -x swarm-fence

machine 'mkdir -p /run/systemd/system/swarm.service.d && printf "[Service]\nRestart=no\n" >/run/systemd/system/swarm.service.d/stay.conf'
machine systemctl daemon-reload
cut_off
machine systemctl kill --signal KILL --kill-whom main swarm
check "the peer takes over" eventually shows '^db' peer ps --format '{{.Names}}'
check "by then the container is frozen, without a daemon" is_frozen
last=$(last_write)
successor=$(peer ps --quiet --filter 'name=^db[.]')
first=$(peer exec "$successor" grep -m 1 "^$successor" /db/writes)
check "the peer has the machine's writes" shows "^$container" peer exec "$successor" cat /db/writes
check "the last write on the machine comes before the first on the peer" between 1 60 $((${first#* } - ${last#* }))

machine systemctl start swarm
eventually docker version
check "a new daemon leaves it frozen" is_frozen
# The volume gets another name once the node learns of the failover.
machine ln $writes /var/lib/swarm/writes
writes=/var/lib/swarm/writes
reconnect
check "the returning node ends the container" eventually lacks "$container" docker ps --quiet
check "the container has not run again" prints "$last" last_write
