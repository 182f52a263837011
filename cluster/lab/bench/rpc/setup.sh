#!/usr/bin/env bash
# Builds the programs that `make bench WHAT=rpc` compares: gRPC C++ from Debian's package, gRPC
# Swift 2 and SwiftNIO from their repositories. The first build takes about ten minutes on two
# cores. If a build fails, the script says so, and the figures of that program are null. Exits with
# 69 if Python or openssl is missing.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
dependencies=$here/../../../install-dependencies.sh

say() { printf 'bench-rpc: %s\n' "$*" >&2; }

build_cpp() {
  local source=$here/grpc-cpp/echo.cc program=$here/.build-grpc-cpp/grpc-cpp-echo flags
  [ "$program" -nt "$source" ] && return 0
  # After a failed build, no outdated program must be measured.
  rm -f "$program"
  "$dependencies" g++ pkg-config libgrpc++-dev || return 1
  say 'building grpc-cpp'
  mkdir -p "$(dirname "$program")"
  read -ra flags < <(pkg-config --cflags --libs grpc++) || return 1
  g++ -std=c++17 -O2 -Wall -Wextra -o "$program" "$source" "${flags[@]}"
}

build_swift() {
  local package=$here/grpc-swift
  say 'building grpc-swift and nio'
  if ! swift build --package-path "$package" -c release; then
    rm -f "$package/.build/release/grpc-swift-echo" "$package/.build/release/nio-echo"
    return 1
  fi
}

"$dependencies" python3 openssl
build_cpp || say 'SKIPPED: cannot build grpc-cpp'
build_swift || say 'SKIPPED: cannot build grpc-swift and nio'
