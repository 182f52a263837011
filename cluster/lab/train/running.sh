# shellcheck shell=bash
# Functions for scripts that run programs in the background and stop them when a signal ends the
# script.

# run LOG COMMAND ...: run COMMAND with its output in LOG. The command runs in the background,
# because a shell handles no signal while a foreground program runs.
run() {
  local log=$1 status=0
  shift
  "$@" >>"$log" 2>&1 &
  local child=$!
  # shellcheck disable=SC2064
  trap "kill -TERM $child 2>/dev/null || true" TERM
  wait "$child" || status=$?
  # A signal ends only 'wait'. Wait again, because the training still writes its checkpoint.
  if kill -0 "$child" 2>/dev/null; then
    status=0
    wait "$child" || status=$?
  fi
  trap - TERM
  return "$status"
}

# report_failure NAME LOG: print the end of LOG.
report_failure() {
  printf '%s failed; end of %s:\n' "$1" "$2" >&2
  tail -n 3 "$2" | sed 's/^/  /' >&2
}

# Stop all background jobs and wait for them.
stop() {
  trap - EXIT HUP INT TERM
  local started
  started=$(jobs -p)
  # shellcheck disable=SC2086
  [ -z "$started" ] || kill -TERM $started 2>/dev/null || true
  wait || true
}
trap stop EXIT
trap 'stop; exit 129' HUP
trap 'stop; exit 130' INT
trap 'stop; exit 143' TERM
