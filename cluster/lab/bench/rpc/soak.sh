#!/usr/bin/env bash
# Makes random calls to a server in the same process for five minutes. Exits with 1 if a call did
# not end exactly once or if resources leaked. Options go to 'sfmedir-rpc-bench soak', for example
# --seconds 600 --seed 7.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../../.." && pwd)
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$root"
python3 -c 'import sys; from cluster.lab.bench.rpc.certificates import make; make(sys.argv[1])' \
  "$folder"
"$root/.build/release/sfmedir-rpc-bench" soak --certs "$folder" "$@"
