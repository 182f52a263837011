#!/usr/bin/env bash
# Installs programs from conda-forge into FOLDER/bin: conda-environment.sh FOLDER PACKAGE...
# Does nothing if FOLDER already has them. Exits with 69 if they cannot be installed.
set -euo pipefail

folder=$(realpath -m "$1")
shift
[ "$(cat "$folder/packages.txt" 2>/dev/null)" != "$*" ] || exit 0
if ! command -v micromamba >/dev/null; then
  echo "micromamba is missing, which installs $*; mamba.readthedocs.io says how to get it" >&2
  exit 69
fi
echo "installing $* from conda-forge" >&2
micromamba create --quiet --yes --prefix "$folder" --channel conda-forge "$@" >&2 || exit 69
echo "$*" >"$folder/packages.txt"
