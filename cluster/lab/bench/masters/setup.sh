#!/usr/bin/env bash
# Installs etcd and builds its load generator for `make bench WHAT=metadata`.
# Exits with 69 if a package cannot be installed, 1 if the load generator cannot be built.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
source=$here/etcd_load.cc program=$here/.build-etcd-load/etcd-load

"$here/../../../install-dependencies.sh" g++ pkg-config libgrpc++-dev etcd-server python3
[ "$program" -nt "$source" ] && exit 0
# After a failed build, no outdated program must be measured.
rm -f "$program"
printf 'bench-metadata: building etcd-load\n' >&2
mkdir -p "$(dirname "$program")"
read -ra flags < <(pkg-config --cflags --libs grpc++)
g++ -std=c++17 -O2 -Wall -Wextra -o "$program" "$source" "${flags[@]}"
