#!/usr/bin/env bash
# Runs one target of the program that `make check WHAT=fuzz` builds. The corpus stays in
# .build-fuzz/corpus/TARGET, and inputs that fail in .build-fuzz/found.
#
#   fuzz.sh TARGET [OPTION or FOLDER of libFuzzer...]
set -euo pipefail
repository=$(cd "$(dirname "$0")/../.." && pwd)
build=$repository/.build-fuzz
target=$1
shift
seeds=$build/seeds/$target length=16384
[ "$target" != rpc ] || seeds=$repository/Tests/Fuzz/Seeds length=8192
mkdir -p "$build/corpus/$target" "$build/found" "$build/temporary" "$seeds"
echo "fuzz: $target"
export FUZZ=$target FUZZ_SEEDS=$seeds TMPDIR=$build/temporary
export LSAN_OPTIONS=suppressions=$repository/Tests/leaks.supp:print_suppressions=0
# libFuzzer prints the stack. The helper of Swift that does so can wait forever.
export SWIFT_BACKTRACE=enable=no
exec "$build/debug/Fuzz" -max_len=$length -timeout=20 -rss_limit_mb=2048 -print_final_stats=1 \
  -artifact_prefix="$build/found/$target-" "$build/corpus/$target" "$seeds" "$@"
