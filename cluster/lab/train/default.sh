#!/usr/bin/env bash
# Trains the network in Models/default.safetensors: default.sh DATA OUT [clean]. DATA has folders
# tmri, amri, kct and mixed with manifest.csv. The training starts with the hardened tumour network
# and has five stages of adversarial training on all kinds of pictures. It takes about three hours
# on one core, and an interrupted training continues. The result is
# OUT/fifth/adversarial-16.safetensors. "clean" trains a network without adversarial training, for
# comparison. It takes 20 minutes; the result is OUT/clean/clean-16.safetensors. Exits with 64 after
# wrong arguments, otherwise like 'sfmedir-learn model'.
set -euo pipefail

if [ $# -lt 2 ] || [ $# -gt 3 ] || [ "${3:-clean}" != clean ]; then
  printf 'usage: default.sh DATA OUT [clean]\n' >&2
  exit 64
fi
root=$(cd "$(dirname "$0")/../../.." && pwd)
program=${SFMEDIR_BIN:-$root/.build/release}/sfmedir-learn
data=$1 out=$2
mkdir -p "$out"
export OPENBLAS_NUM_THREADS=1

# Some stages use tumour pictures twice: they are a quarter of the pictures and the most vulnerable
# to attacks.
twice=$out/pictures
mkdir -p "$twice"
for set in amri kct mixed tmri; do ln -sfn "$(realpath "$data/$set")" "$twice/$set"; done
ln -sfn "$(realpath "$data/tmri")" "$twice/tmri-again"
sed -E 's#"tmri/([a-z]+)"#"tmri/\1", "tmri-again/\1"#' "$root/Models/classes.json" \
  >"$out/classes.json"

if [ $# -eq 3 ]; then
  "$program" model compact "$root/cluster/lab/models/tmri-group-clean.safetensors" \
    --bits 16 --single --data "$data/tmri" --out "$out/begin-clean.safetensors"
  exec "$program" model train --data "$twice" --classes "$out/classes.json" --split group \
    --bits 16 --out "$out/clean" --init "$out/begin-clean.safetensors" --resume --threads 1 \
    --loss central --class-codes codewords --average-decay 0.998 --epochs 10 \
    --adversarial-epochs 0 --rate 1e-3 --warm-up 0.2 --rotation 8 --shift 0.05 --zoom 0.08 \
    --contrast 0.15 --brightness 0.03 --seed 1
fi

"$program" model compact "$root/cluster/lab/models/tmri-group-adversarial.safetensors" \
  --bits 16 --single --data "$data/tmri" --out "$out/begin.safetensors"

# stage NAME MODEL OPTION ...
stage() {
  local name=$1 begin=$2
  shift 2
  "$program" model train --data "$data" --classes "$root/Models/classes.json" --split group \
    --bits 16 --out "$out/$name" --init "$begin" --resume --threads 1 --loss central \
    --adversarial-loss central --average-decay 0.998 --epochs 0 --rotation 5 --shift 0.03 \
    --zoom 0.05 --contrast 0.1 --brightness 0.02 --attack-steps 2 --attack-step-size 7 "$@"
}
stage first "$out/begin.safetensors" --seed 1 --adversarial-epochs 10 \
  --adversarial-rate 1.5e-3 --warm-up 0.3 --attack-radius 12
stage second "$out/first/adversarial-16.safetensors" --seed 2 --adversarial-epochs 2 \
  --adversarial-rate 5e-4 --warm-up 0.2 --attack-radius 11
stage third "$out/second/adversarial-16.safetensors" --seed 3 --adversarial-epochs 14 \
  --adversarial-rate 1.5e-3 --warm-up 0.3 --attack-radius 11
stage fourth "$out/third/adversarial-16.safetensors" --seed 4 --adversarial-epochs 6 \
  --adversarial-rate 1e-3 --warm-up 0.2 --attack-radius 13 --attack-step-size 8
stage fifth "$out/third/adversarial-16.safetensors" \
  --init "$out/fourth/adversarial-16.safetensors" --data "$twice" \
  --classes "$out/classes.json" --seed 5 --adversarial-epochs 8 \
  --adversarial-rate 1.2e-3 --warm-up 0.2 --attack-radius 12
