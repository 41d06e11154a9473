# Runs restic for one job: restic.sh VERB [ARGUMENT...]. It needs only busybox. `report.rs` reads what it reports, and
# `progress.rs` explains its exit statuses.
set -u
secrets=/run/secrets
[ ! -e $secrets/environment ] || . $secrets/environment
export RESTIC_REPOSITORY="$SWARM_URL" RESTIC_PASSWORD_FILE=$secrets/password RESTIC_CACHE_DIR=/tmp/cache
export RESTIC_PROGRESS_FPS=0.1
ssh="sftp.args=-i $secrets/ssh-key -o IdentitiesOnly=yes -o BatchMode=yes -o ServerAliveInterval=60"
ssh="$ssh -o UserKnownHostsFile=$secrets/known-hosts -o StrictHostKeyChecking=yes"
: >/tmp/report

# restic removes its lock when it gets the signal.
child=
trap '[ -z "$child" ] || { kill $child; wait $child; }; exit 143' TERM INT
run() {
  restic -o "$ssh" "$@" &
  child=$!
  wait $child
}

# A job that has crashed leaves a lock, which `unlock` removes after 30 minutes.
locked() {
  for patience in 0s 1m 5m 5m 10m 10m 10m 30m 1h 2h; do
    run --retry-lock $patience "$@"
    status=$?
    [ $status = 11 ] || break
    run unlock
  done
  return $status
}

# Like `locked`, with a copy of all output in /tmp/log.
logged() {
  mkfifo /tmp/pipe
  tee /tmp/log </tmp/pipe &
  locked "$@" >/tmp/pipe 2>&1
  wait
  return $status
}

# restic itself would try for 15 minutes.
probe() {
  timeout 45 restic -o "$ssh" --no-lock cat config >/tmp/config
  status=$?
  case $status in 124 | 130 | 143) return 20 ;; 0) ;; *) return $status ;; esac
  id=$(sed -n 's/.*"id": *"\([0-9a-f]*\)".*/\1/p' /tmp/config)
  [ "$id" = "${SWARM_REPOSITORY_ID:-$id}" ] || return 21
}

list() {
  run --no-lock snapshots --json --tag swarm-backup >/tmp/snapshots || exit
  grep -oE '"manifest=[^"]*"|"short_id":"[^"]*"' /tmp/snapshots >>/tmp/report
  echo listed >>/tmp/report
}

verb=$1
shift
probe
status=$?
if [ $status = 10 ] && [ "$verb" = open ]; then
  run init && probe || exit
  created=created
elif [ $status != 0 ]; then
  exit $status
fi

case $verb in
open | list)
  list
  printf '%s\n' "repository $id" "${created:-}" >>/tmp/report
  ;;
backup)
  [ -s /backup/.manifest.json ] || exit 22
  manifest=manifest=$(sed 's/^ *//' /backup/.manifest.json | tr -d '\n' | base64 | tr -d '\n')
  logged backup --host "$SWARM_SLOT" --tag "swarm-backup,swarm=$SWARM_ID,slot=$SWARM_SLOT,$manifest" /backup
  result=$?
  snapshot=$(sed -n 's/^snapshot \([0-9a-f]*\) saved$/\1/p' /tmp/log)
  # A snapshot that lacks files must not pass for a backup.
  [ $result = 0 ] || [ -z "$snapshot" ] || locked forget "$snapshot"
  [ $result = 0 ] || exit $result
  printf '"%s"\n"short_id":"%s"\n' "$manifest" "$snapshot" >>/tmp/report
  ;;
restore)
  # Without a lock, it waits for no check, and needs no right to write.
  run --no-lock restore "$1:/backup" --target /restore --sparse || exit
  ;;
forget)
  locked forget "$@" || exit
  list
  ;;
tidy)
  locked forget "$@" && locked prune || exit
  list
  ;;
check)
  logged check "$@"
  result=$?
  [ $result -le 1 ] || exit $result
  if [ $result = 0 ]; then
    list
  else
    echo "damage $(grep -iE 'error|fatal|damaged|does not' /tmp/log | head -n 1 | cut -c 1-300)" >>/tmp/report
  fi
  ;;
# These two serve `swarm restore`, on standard output.
print-list)
  list
  exec gzip </tmp/report
  ;;
print-file)
  run --no-lock ls "$1" /backup >/tmp/files || exit
  grep -qx "/backup/$2" /tmp/files || exit 23
  run --no-lock dump "$1" "/backup/$2"
  exit
  ;;
esac

# A report has at most 256 KiB. The oldest snapshots come first.
lines=32000
gzip </tmp/report >/output/report
while [ "$(wc -c </output/report)" -gt 260000 ]; do
  lines=$((lines * 3 / 4))
  { tail -n $lines /tmp/report; echo partial; } | gzip >/output/report
done
