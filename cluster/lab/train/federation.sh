#!/usr/bin/env bash
# Trains with five real owners at five sites, breaks and attacks them, and prints each figure with
# its goal. README.md describes the steps. Exits with 1 if a goal is missed, 64 after wrong
# arguments.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)

if [ $# -lt 2 ] || [ ! -d "$1" ]; then
  printf 'usage: federation.sh DATA OUT [STEP ...]\n' >&2
  printf 'DATA is the folder tmri, or a folder that has tmri or tmri.tar.\n' >&2
  exit 64
fi
if [ -z "${SFMEDIR_BIN:-}" ]; then
  "$root/cluster/install-dependencies.sh"
  swift build --package-path "$root" -c release >&2
fi
export OPENBLAS_NUM_THREADS=1 PYTHONPATH=$root/cluster/chaos:$root/cluster/lab/pacs
exec python3 "$here/federation/main.py" "$@"
