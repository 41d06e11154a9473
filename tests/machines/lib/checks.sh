# shellcheck shell=bash
# The words that scenarios assert with. A failed `check` is reported, and the scenario goes on. Any other command that
# fails ends it. The conditions below combine: check "it is up" eventually prints true docker inspect ...

failures=0
# How long `eventually` waits, in seconds. Only failures wait that long.
patience=120

report() {
  echo "$*" >&3
  echo "$(date +%T) $*"
}

# check DESCRIPTION COMMAND...: reports whether the command succeeds, and its output if it does not.
check() {
  local output
  if output=$("${@:2}" 2>&1); then
    report "  ok    $1"
  else
    report "  FAIL  $1"
    report "$(tail -n 12 <<<"$output" | cut -c 1-500 | sed 's/^/          /')"
    failures=$((failures + 1))
  fi
}

# Reports the line of the scenario whose failure ends it, and the last output.
report_abort() {
  # The shell that started a subshell reports its failure.
  [ "$BASH_SUBSHELL" = 0 ] || return 0
  local output frame line place=
  output=$(tail -n 5 "$logs/$scenario.log" | cut -c 1-500 | sed 's/^/          /')
  for frame in "${!BASH_SOURCE[@]}"; do
    [[ ${BASH_SOURCE[frame]} == */scenarios/* ]] || continue
    line=${BASH_LINENO[frame - 1]}
    place=" at line $line: $(sed -n "${line}p" "${BASH_SOURCE[frame]}")"
  done
  report "  FAIL  $scenario ends$place"
  report "$output"
}

# prints TEXT COMMAND...: the command succeeds, and its output is exactly the text.
prints() {
  local output
  output=$("${@:2}") && [ "$output" = "$1" ] && return
  echo "expected '$1', got '$output'"
  return 1
}

# shows PATTERN COMMAND...: the command succeeds, and a line of its output or errors matches the extended expression.
shows() {
  local output
  output=$("${@:2}" 2>&1) && grep -qE -- "$1" <<<"$output" && return
  printf '%s\nexpected success and /%s/\n' "$output" "$1"
  return 1
}

# lacks PATTERN COMMAND...: the command succeeds, and no line of its output or errors matches.
lacks() {
  local output
  output=$("${@:2}" 2>&1) || { echo "failed: $output"; return 1; }
  ! grep -E -- "$1" <<<"$output"
}

# fails_with PATTERN COMMAND...: the command fails, and a line of its output or errors matches.
fails_with() {
  local output
  ! output=$("${@:2}" 2>&1) && grep -qE -- "$1" <<<"$output" && return
  printf '%s\nexpected failure and /%s/\n' "$output" "$1"
  return 1
}

# between LOW HIGH NUMBER
between() {
  (($1 <= $3 && $3 <= $2)) && return
  echo "expected $1 to $2, got $3"
  return 1
}

# eventually COMMAND...: repeats the command until it succeeds.
eventually() {
  local deadline=$((SECONDS + patience))
  local output
  until output=$("$@" 2>&1); do
    if ((SECONDS > deadline)); then
      printf '%s\nstill so after %d s: %s\n' "$output" "$patience" "$*"
      return 1
    fi
    sleep 1
  done
}
