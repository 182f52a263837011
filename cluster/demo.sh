#!/usr/bin/env bash
# Demonstrates SFMedIR with a cluster of real daemons on this machine: stores files while a slave
# and the leading master crash, finds similar cases, compares every original, takes back two
# mistakes, and erases a file. Then it destroys the masters and the keys, and restores the archive.
#
# Usage: cluster/demo.sh             with a synthetic archive
#        IMAGES=DIR cluster/demo.sh  with the files in DIR
# SFMEDIR_BIN is a folder with built programs. Without it the script builds them, as 'make test'
# does, with BUILD_OPTIONS.
# On a terminal it ends with a link to the page, and serves that until Ctrl-C. The results stay in a
# folder demo-... in the current folder. All daemons are stopped at the end.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
slaves=5
patients=16
queries=4
work=
up=no

if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then
  bold=$'\e[1m' plain=$'\e[0m'
else
  bold='' plain=''
fi

step() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }

fail() {
  printf 'demo: %s\n' "$*" >&2
  exit 1
}

cleanup() {
  local status=$?
  trap - EXIT INT TERM
  # Stop an upload that still runs in the background.
  local job
  for job in $(jobs -p); do kill "$job" 2>/dev/null || true; done
  wait
  if [ "$up" = yes ]; then
    "$sfmedir" dev down --dir "$work/cluster" >&2 || status=1
  fi
  if [ -n "$work" ] && [ "$status" -ne 0 ]; then
    printf '\ndemo: failed; the logs are in %s/cluster/logs\n' "$work" >&2
  fi
  exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Print the value of a key in lines of JSON: a text without quotes and backslashes, or an integer.
text() { sed -n 's/.*"'"$1"'":"\([^"\\]*\)".*/\1/p'; }
number() { sed -n 's/.*"'"$1"'":\([0-9]*\)[,}].*/\1/p'; }

# Show the latest step of a build: in one line on a terminal, otherwise once a minute.
show_progress() {
  local line next=$((SECONDS + 60))
  while IFS= read -r line; do
    if [ -t 1 ]; then
      printf '\r\e[K%.78s' "$line"
    elif [ "$SECONDS" -ge "$next" ]; then
      printf '%.78s\n' "$line"
      next=$((SECONDS + 60))
    fi
  done
  if [ -t 1 ]; then printf '\r\e[K'; fi
}

build() {
  if [ -n "${SFMEDIR_BIN:-}" ]; then
    sfmedir=$(cd "$SFMEDIR_BIN" && pwd)/sfmedir
  else
    step 'Building; the first time takes some minutes'
    local log=$root/.build/demo.log options
    read -ra options <<<"${BUILD_OPTIONS:-}"
    mkdir -p "$root/.build"
    if ! SFMEDIR_PART=demo swift build --package-path "$root" "${options[@]}" 2>&1 |
      tee "$log" | show_progress; then
      grep -m 20 'error' "$log" >&2 || true
      fail "the build failed; see $log"
    fi
    printf 'built in %d min %02d s\n' $((SECONDS / 60)) $((SECONDS % 60))
    sfmedir=$root/.build/debug/sfmedir
  fi
  [ -x "$sfmedir" ] || fail "cannot run $sfmedir"
}

collect_images() {
  if [ -n "${IMAGES:-}" ]; then
    [ -d "$IMAGES" ] || fail "IMAGES=$IMAGES is not a folder"
    images=$(cd "$IMAGES" && pwd)
    printf 'files of %s\n' "$images"
  else
    images=$work/images
    "$sfmedir" dev phantom --archive --out "$images" --count "$patients" --seed 7
  fi
}

start_cluster() {
  step "Starting a cluster with 2 masters and $slaves slaves"
  up=yes
  local pictures=--synthetic
  [ -z "${IMAGES:-}" ] || pictures=--no-synthetic
  "$sfmedir" dev up --dir "$work/cluster" --slaves "$slaves" "$pictures" |
    grep -Ev '^(page|next): |^$'
  export SFMEDIR_CONFIG=$work/cluster/cli.toml
}

# Print the cluster's status. Exit status 1 is expected, because daemons are down.
state() { "$sfmedir" status --json 2>/dev/null || true; }

# Print the name of the leading master, or nothing.
leader() { state | { grep '"leads":true' || true; } | text node; }

# Print the lines of stored files. An upload that is repeated after a crash may report
# already_stored.
stored_files() { grep -E '"status":"(already_)?stored"' upload.json || true; }

# Wait until this percentage of the files is stored or the upload has ended.
await_stored() {
  local stored
  while kill -0 "$upload" 2>/dev/null; do
    stored=$(stored_files | wc -l)
    [ $((stored * 100)) -ge $((total * $1)) ] && break
    sleep 0.02
  done
  moment='after the upload'
  if kill -0 "$upload" 2>/dev/null; then moment='during the upload'; fi
}

# Kill a slave after 25 % of the upload, and the leading master after 50 %.
store_and_kill() {
  step "Storing the files while slave $victim and the leading master are killed"
  local log=upload.json total stored status=0
  : >"$log"
  master=$(leader)
  [ -n "$master" ] || fail 'no master leads'
  total=$(find -L "$images" -type f ! -path '*/.*' | wc -l)
  "$sfmedir" upload "$images" --json >"$log" 2>upload.errors &
  local upload=$!
  await_stored 25
  "$sfmedir" dev down --dir "$work/cluster" --kill "$victim"
  victim_moment=$moment
  await_stored 50
  "$sfmedir" dev down --dir "$work/cluster" --kill "$master"
  master_moment=$moment
  wait "$upload" || status=$?
  cat upload.errors >&2
  grep '"status":"failed"' "$log" | text error >&2 || true
  # IMAGES may have files that are refused, and damaged ones.
  local refused failed again
  refused=$(grep -cE '"reason":"(UndecodablePicture|NoPicture|UnreadableArchive)"' "$log" || true)
  failed=$(grep -c '"status":"failed"' "$log" || true)
  [ "$failed" -eq "$refused" ] || fail "not every file was stored (exit code $status)"
  [ "$status" -eq 0 ] || [ "$refused" -gt 0 ] || grep -q 'it is damaged' "$log" ||
    fail "the upload did not end (exit code $status)"
  stored_count=$(stored_files | wc -l)
  [ "$stored_count" -gt 0 ] || fail 'no file was stored'
  printf '%s files stored; %s was killed %s, the leader %s %s\n' \
    "$stored_count" "$victim" "$victim_moment" "$master" "$master_moment"
  # A second upload must find all acknowledged files and send none. It waits for the embeddings.
  again=$("$sfmedir" upload "$images" --wait --json 2>/dev/null |
    grep '"type":"summary"' || true)
  [ "$(number stored <<<"$again")" = 0 ] || fail "files were stored twice: $again"
  [ "$(number already_stored <<<"$again")" = "$stored_count" ] || fail "files are missing: $again"
  printf 'a second upload found all files stored\n'
  if [ -f "$images/labels.csv" ]; then "$sfmedir" label --import "$images/labels.csv"; fi
}

query_some() {
  step 'Finding similar cases while the slave and the master are down'
  local query index stride start=0
  answered=0
  mapfile -t files < <(stored_files | text path | sort -u)
  stride=$((${#files[@]} / queries))
  [ "$stride" -gt 0 ] || stride=1
  # Synthetic patients have four diagnoses in turn, and five slices each.
  if [ -z "${IMAGES:-}" ]; then stride=5 start=2; fi
  for ((index = start; index < ${#files[@]} && answered < queries; index += stride)); do
    query=${files[index]}
    answered=$((answered + 1))
    # A stored query does not find its own patient.
    query=$(stored_files | grep -F "\"path\":\"$query\"" | head -n 1 | text file_id)
    "$sfmedir" query "$query" -k 5 --out "results/$answered" --montage "montage-$answered.png" \
      >"query-$answered.txt"
    if [ "$answered" -eq 1 ]; then cat query-1.txt; fi
    [ -s "montage-$answered.png" ] || fail "montage-$answered.png is missing"
  done
  printf 'query-1.txt to query-%s.txt have the results of all queries\n' "$answered"
}

# Fetch every original and compare it with its file.
get_all() {
  step 'Fetching all originals'
  local line id path
  identical=0
  mkdir originals
  while IFS= read -r line; do
    id=$(text file_id <<<"$line")
    path=$(text path <<<"$line")
    "$sfmedir" get "$id" -o "originals/$id" >/dev/null
    # A file from an archive has no path of its own. 'get' has verified its SHA-256.
    [ ! -f "$path" ] || cmp -s "$path" "originals/$id" ||
      fail "the original of $path differs from the file"
    identical=$((identical + 1))
  done < <(stored_files)
  [ "$identical" = "$stored_count" ] ||
    fail "only $identical of $stored_count originals were fetched"
  printf '%s originals are identical to their files\n' "$identical"
}

# Restart the killed master and wait until it has all log entries.
bring_back() {
  step 'Restarting the master'
  local tries commit applied=
  "$sfmedir" dev up --dir "$work/cluster" --restart "$master" >/dev/null
  commit=$(state | { grep '"leads":true' || true; } | number commit_index)
  [ -n "$commit" ] || fail 'no master leads'
  for ((tries = 0; tries < 100; tries++)); do
    applied=$(state | { grep '"role":"mcs".*"node":"'"$master"'"' || true; } | number applied_index)
    [ "${applied:-0}" -ge "$commit" ] && break
    sleep 0.1
  done
  [ "${applied:-0}" -ge "$commit" ] ||
    fail "$master has applied ${applied:-none} of $commit entries"
  printf '%s has all %s log entries; %s leads\n' "$master" "$commit" "$(leader)"
}

undo_mistakes() {
  step 'Giving a series a wrong diagnosis, removing it, and taking both back'
  local series before label removal
  series=$(stored_files | sed -n 1p | text series_id)
  before=$("$sfmedir" ls "$series" --json)
  label=$("$sfmedir" label "$series" diagnosis=wrong --json | text command_id)
  removal=$("$sfmedir" rm "$series" --json | text command_id)
  "$sfmedir" history "$series"
  "$sfmedir" undo "$removal" --yes >/dev/null
  printf '\n'
  "$sfmedir" undo "$label" --yes
  [ "$("$sfmedir" ls "$series" --json)" = "$before" ] || fail 'the undo has not restored the series'
  printf 'the series has its files and labels again\n'
}

remove_one() {
  step 'Removing one file, and asking who has used it'
  local id status=0
  id=$(stored_files | head -n 1 | text file_id)
  "$sfmedir" rm "$id"
  "$sfmedir" get "$id" -o removed 2>/dev/null || status=$?
  [ "$status" -eq 66 ] || fail "the removed file can still be fetched (exit code $status)"
  if "$sfmedir" ls --json | grep -q "$id"; then fail 'the removed file is still listed'; fi
  printf 'it can no longer be fetched or listed\n'
  # The audit and the erasure need all nodes.
  "$sfmedir" dev up --dir "$work/cluster" --restart "$victim" >/dev/null
  "$sfmedir" admin audit --id "$id"
  step 'Erasing it for good'
  "$sfmedir" rm --erase --receipt receipt.txt "$id" >/dev/null
  [ -s receipt.txt ] || fail 'the receipt is missing'
  printf 'the signed receipt.txt names the day on which the slaves destroy its last byte\n'
}

destroy_and_restore() {
  step 'Destroying both masters, the witness and the key control entity, with their disks'
  local node sheet=cluster/secrets/recovery-sheet.txt
  "$sfmedir" export before --all >/dev/null
  for node in mcs-1 mcs-2 witness-1 kce-1; do
    "$sfmedir" dev down --dir "$work/cluster" --kill "$node"
    rm -r "cluster/state/$node"
  done
  rm cluster/secrets/kce-1.seal
  step 'Restoring the archive from the slaves, with the key on the recovery sheet'
  "$sfmedir" restore cluster/state/scs-* --key "$sheet" \
    --kce cluster/config/kce-1.toml --master cluster/config/mcs-1.toml
  "$sfmedir" dev up --dir "$work/cluster" >/dev/null
  "$sfmedir" export after --all >/dev/null
  diff -r before after >&2 || fail 'the restored archive differs'
  rm -r before after
  printf 'the cluster runs again; all files and labels are as before, without the erased file\n'
}

# On a terminal, serve the page until Ctrl-C. Each link works once, so Enter prints a new one.
show_page() {
  local link
  link=$("$sfmedir" login --browser 2>/dev/null) || fail 'the web server makes no link'
  curl --silent --fail --noproxy '*' "${link%%#*}" >/dev/null || fail 'the page does not answer'
  if [ ! -t 0 ] || [ ! -t 1 ]; then
    printf 'on a terminal the demo goes on with the page, until Ctrl-C\n'
    return
  fi
  # People drop their own pictures on the page, and those must not leave unchecked.
  "$sfmedir" dev up --dir "$work/cluster" --no-synthetic >/dev/null
  step 'Open this link in a browser'
  printf '%s\n\nEnter prints a new link. Ctrl-C stops the cluster.\n' "$link"
  trap 'echo; "$sfmedir" dev down --dir "$work/cluster" --wipe; up=no; exit 0' INT
  while read -r; do "$sfmedir" login --browser 2>/dev/null || true; done
}

victim=scs-3
build
work=$(mktemp -d "$PWD/demo-XXXXXX")
collect_images
cd "$work"
start_cluster
store_and_kill
query_some
get_all
bring_back
undo_mistakes
remove_one
destroy_and_restore

step 'Done'
printf '%s files were stored, and all originals are identical to their files\n' "$identical"
printf 'slave %s was killed %s\n' "$victim" "$victim_moment"
printf 'leading master %s was killed %s; the other master took over\n' "$master" "$master_moment"
printf '%s queries were answered; montage: %s\n' "$answered" "$work/montage-1.png"
printf 'a wrong label and a removal were taken back\n'
printf 'one file was erased, with a signed receipt\n'
printf 'the masters and the key store were destroyed; the recovery sheet restored everything\n'
show_page
"$sfmedir" dev down --dir "$work/cluster" --wipe
up=no
