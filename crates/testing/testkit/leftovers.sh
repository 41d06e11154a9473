# shellcheck shell=bash
# Finds and removes what a run of the tests has left: processes, cgroups, and files.
# $run is the run's directory. The cgroups of its hosts are named after their directories below it.
# shellcheck disable=SC2154

# parents PATTERN: lists the top-level cgroups of this name, in every hierarchy.
parents() {
  local depth=2
  [ ! -e /sys/fs/cgroup/cgroup.controllers ] || depth=1
  find /sys/fs/cgroup -mindepth $depth -maxdepth $depth -type d -name "$1" 2>/dev/null || true
}

# Lists the cgroups of the run's hosts, children first.
own_cgroups() {
  local name=${run#/}
  parents "${name//\//-}-*" | xargs -r -I {} find {} -depth -type d
}

# Lists the parents of engines with default settings. The machine's own engines use them too.
default_parents() {
  parents swarm
  parents docker
}

# Call this before the run.
note_default_parents() {
  parents_before=$(default_parents)
}

# Removes the default parents that the run has added, if they are unused. Tests share them, so no single test can.
remove_default_parents() {
  local parent id
  for parent in $(default_parents); do
    # The machines of the guide's tests have these directories.
    for id in "$run"/*/*/files/var/lib/{swarm,docker}/containers/*; do
      rmdir "$parent/${id##*/}" 2>/dev/null || true
    done
    grep -qxF "$parent" <<<"$parents_before" || rmdir "$parent"/{shims,buildkit} "$parent" 2>/dev/null || true
  done
}

# Lists the processes that are in the run's cgroups, work in its directory, or have a bind mount from it.
processes() {
  {
    own_cgroups | sed 's|$|/cgroup.procs|' | xargs -r cat || true
    grep -lszE "^TMPDIR=$run(/|$)" /proc/[0-9]*/environ | cut -d / -f 3 || true
    # Shims have no environment.
    grep -lszE "^$run/.*/exec/" /proc/[0-9]*/cmdline | cut -d / -f 3 || true
    # The fourth field is the source's path within its file system.
    grep -lsE "^\S+ \S+ \S+ (/tmp)?/${run##*/}/" /proc/[0-9]*/mountinfo | cut -d / -f 3 | while read -r process; do
      [ "/proc/$process/ns/mnt" -ef /proc/self/ns/mnt ] || echo "$process"
    done || true
  } | sort -un
}

list_leftovers() {
  own_cgroups
  processes | xargs -r ps -o pid=,args= || true
  find "$run" -mindepth 1 -maxdepth 1
}

# A test that is interrupted, or killed because it hangs, can't clean up by itself.
remove_leftovers() {
  local cgroup alive
  for _ in {1..50}; do
    alive=$(processes)
    [ -n "$alive" ] || break
    xargs kill -KILL <<<"$alive" 2>/dev/null || true
    # In cgroup v1, frozen processes do not die.
    for cgroup in $(own_cgroups); do
      [ ! -e "$cgroup/freezer.state" ] || echo THAWED >"$cgroup/freezer.state"
    done
    sleep 0.1
  done
  own_cgroups | xargs -r rmdir || true
  remove_default_parents
  findmnt --list --noheadings --output TARGET | grep "^$run/" | sort -r | xargs -r -d '\n' umount --lazy || true
  rm -rf --one-file-system "$run"
}
