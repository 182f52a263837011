#!/usr/bin/env bash
# Trains the networks in cluster/lab/models/ for three data sets and both splits: models.sh DATA OUT
# [NAME ...]. DATA has folders tmri, amri and kct with manifest.csv. Each training has a folder
# OUT/NAME and a log OUT/NAME.txt. The networks of a stage for all code lengths are combined into
# one file in OUT/Models, with half precision if that changes no code. Networks with which only
# other trainings start are in OUT/NAME.safetensors. Each training uses one thread, and as many run
# in parallel as there are cores, because that is faster than one training with several threads. An
# interrupted run continues. Exits with 1 if a training failed, 64 after wrong arguments.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
program=${SFMEDIR_BIN:-$root/.build/release}/sfmedir-learn
# shellcheck source=cluster/lab/train/running.sh
. "$here/running.sh"

first=(tmri-random-begin tmri-random-first tmri-group-clean amri-random kct-random)
second=(tmri-group-adversarial tmri-random-adversarial tmri-random-clean amri-group kct-group)
names=("${first[@]}" "${second[@]}")

# Run one training and combine its networks.
train() {
  local name=$1 stage set split
  IFS=- read -r set split stage <<<"$name"
  # The last of several equal options wins.
  local options=(--seed 1 --threads 1 --class-codes equidistant --loss central
    --adversarial-loss central --rate 2e-3 --adversarial-rate 1.5e-3 --average-decay 0.999)
  local begin=$out/tmri-random-begin.safetensors
  local still=(--rotation 0 --shift 0 --zoom 0 --contrast 0 --brightness 0)
  local little=(--rotation 5 --shift 0.03 --zoom 0.05 --contrast 0.1 --brightness 0.02)
  local more=(--rotation 8 --shift 0.05 --zoom 0.08 --contrast 0.15 --brightness 0.03)
  # Train with stronger attacks than the 8/255 of the evaluation, which makes the network more
  # robust.
  local wide=(--attack-radius 12 --attack-step-size 5)
  local lengths=(--bits '8,16,32,64')
  case $name in
    tmri-random-begin)
      options+=("${lengths[@]}" "${little[@]}" --epochs 60 --adversarial-epochs 170)
      ;;
    tmri-random-adversarial)
      options+=("${lengths[@]}" "${little[@]}" "${wide[@]}" --epochs 0 --adversarial-epochs 25
        --adversarial-rate 7e-4 --average-decay 0.998 --init "$begin")
      ;;
    tmri-group-adversarial)
      options+=("${lengths[@]}" "${little[@]}" "${wide[@]}" --epochs 0 --adversarial-epochs 60
        --init "$out/Models/tmri-group-clean.safetensors")
      ;;
    tmri-random-clean)
      options+=("${lengths[@]}" "${more[@]}" --epochs 40 --adversarial-epochs 0 --rate 1e-3
        --init "$out/tmri-random-first.safetensors")
      ;;
    tmri-random-first | tmri-group-clean)
      options+=("${lengths[@]}" "${more[@]}" --epochs 80 --adversarial-epochs 0)
      ;;
    # The database has neighbours of the queried slices. Augmentation would make them harder to
    # match.
    amri-random) options+=(--bits 16 --epochs 30 --adversarial-epochs 60 "${still[@]}") ;;
    kct-random) options+=(--bits 16 --no-flip --epochs 10 --adversarial-epochs 30 "${still[@]}") ;;
    # There are few patients, so more epochs would overfit.
    amri-group)
      options+=(--bits 16 --epochs 12 --adversarial-epochs 12 --rate 1e-3 --init "$begin")
      ;;
    kct-group)
      options+=(--bits 16 --no-flip --epochs 12 --adversarial-epochs 12 --rate 1e-3 --init "$begin")
      ;;
  esac
  if [ -e "$out/$name/checkpoint.safetensors" ]; then options+=(--resume); fi
  printf '%s started\n' "$name" >&2
  run "$out/$name.txt" "$program" model train --data "$data/$set" --split "$split" \
    --out "$out/$name" "${options[@]}"
  case $stage in
    begin) compact "$out/$name.safetensors" "$out/$name"/adversarial-*.safetensors ;;
    first) compact "$out/$name.safetensors" "$out/$name"/clean-*.safetensors ;;
    *)
      for stage in ${stage:-clean adversarial}; do
        compact "$out/Models/$set-$split-$stage.safetensors" "$out/$name/$stage"-*.safetensors
      done
      ;;
  esac
  printf '%s finished\n' "$name" >&2
}

# compact TARGET FILE ...: combine FILEs, with half precision if all pictures keep their codes. Uses
# variables of train.
compact() {
  local target=$1 status=0
  shift
  local command=("$program" model compact "$@" --data "$data/$set" --out "$target")
  run "$out/$name.txt" "${command[@]}" || status=$?
  # Exit status 1 means that codes would change.
  if [ "$status" = 1 ]; then
    run "$out/$name.txt" "${command[@]}" --single
  elif [ "$status" != 0 ]; then
    return "$status"
  fi
}

if [ $# -lt 2 ]; then
  printf 'usage: models.sh DATA OUT [NAME ...]; names: %s\n' "${names[*]}" >&2
  exit 64
fi
data=$1 out=$2
shift 2
for wanted in "$@"; do
  for name in "${names[@]}"; do
    if [ "$name" = "$wanted" ]; then continue 2; fi
  done
  printf 'models.sh: unknown name %s; names: %s\n' "$wanted" "${names[*]}" >&2
  exit 64
done
mkdir -p "$out/Models"
export OPENBLAS_NUM_THREADS=1

failed=0 running=0
wait_for_one() {
  wait -n || failed=1
  running=$((running - 1))
}
for wave in "${first[*]}" "${second[*]}"; do
  for name in $wave; do
    if [ $# -gt 0 ] && [[ " $* " != *" $name "* ]]; then continue; fi
    if [ "$running" -ge "$(nproc)" ]; then wait_for_one; fi
    # Do not add '||' here: it would disable 'set -e' inside the subshell.
    (
      trap '' HUP INT
      trap - TERM
      trap '[ $? = 0 ] || report_failure "$name" "$out/$name.txt"' EXIT
      train "$name"
    ) &
    running=$((running + 1))
  done
  while [ "$running" -gt 0 ]; do wait_for_one; done
  if [ "$failed" = 1 ] && [ "$wave" = "${first[*]}" ]; then
    printf 'models.sh: a training failed; those that need its network were not started\n' >&2
  fi
  [ "$failed" = 0 ] || exit 1
done
