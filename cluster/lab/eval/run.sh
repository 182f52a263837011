#!/usr/bin/env bash
# Evaluates the models in cluster/lab/models on the pictures in DATA: run.sh DATA [OUT].
# models.py then records the figures for docs/evaluation/models.md and for 'make paper'.
# DATA has folders tmri, amri and kct with manifest.csv, or tmri.tar, amri.tar and kct.tar. A
# missing set is skipped with a message. Tables, curves and figures replace those in OUT (default:
# eval). Takes about 70 minutes on two cores, because every test picture is attacked twice for each
# code length. Exits with 1 if an evaluation failed, 64 if there is nothing to evaluate, 130 after
# Ctrl-C.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
program=${SFMEDIR_BIN:-$root/.build/release}/sfmedir-lab
data=${1:-} out=${2:-eval}

say() { printf 'eval: %s\n' "$*" >&2; }

if [ -z "$data" ] || [ ! -d "$data" ]; then
  say "usage: make bench WHAT=eval DATA=FOLDER, a folder with tmri, amri and kct"
  exit 64
fi
mkdir -p "$out"
temporary=$(mktemp -d)
trap 'rm -rf "$temporary"' EXIT

if ! compgen -G "$root/cluster/lab/models/[tak]*-*.safetensors" >/dev/null; then
  say "cluster/lab/models is empty; use 'sfmedir-lab model eval FILE --data DIR'"
  exit 64
fi
found=0 failed=0
for set in tmri amri kct; do
  models=("$root/cluster/lab/models/$set"-*.safetensors)
  [ -e "${models[0]}" ] || continue
  folder=$data/$set
  if [ ! -d "$folder" ] && [ -f "$data/$set.tar" ]; then
    if ! tar -C "$temporary" -xf "$data/$set.tar"; then
      say "cannot unpack $data/$set.tar"
      failed=1
      continue
    fi
    folder=$temporary/$set
  fi
  if [ ! -d "$folder" ]; then
    say "SKIPPED: $data/$set does not exist; its models are not evaluated"
    continue
  fi
  found=1
  rm -f "$out/$set".{md,svg,json}
  status=0
  OPENBLAS_NUM_THREADS=1 "$program" model eval "${models[@]}" --data "$folder" \
    --markdown "$out/$set.md" --plot "$out/$set.svg" --figures "$out/$set.json" || status=$?
  if [ "$status" -ge 128 ]; then exit "$status"; fi
  if [ "$status" != 0 ]; then
    say "the evaluation of $set failed"
    failed=1
  fi
done
if [ "$found" = 0 ]; then
  say "$data has none of tmri, amri and kct"
  exit 64
fi
say "tables and curves are in $out"
exit "$failed"
