#!/usr/bin/env bash
# Installs packages from PyPI into a virtual environment: python-environment.sh FOLDER REQUIREMENTS.
# Does nothing if FOLDER already has them. Exits with 69 if they cannot be installed.
set -euo pipefail

folder=$1 requirements=$2

cmp -s "$requirements" "$folder/requirements.txt" && exit 0
"$(dirname "$0")/install-dependencies.sh" python3-venv
printf 'installing the Python packages of %s; this can take ten minutes\n' "$requirements" >&2
[ ! -e "$folder/pyvenv.cfg" ] || rm -rf "$folder"
python3 -m venv "$folder"
"$folder/bin/pip" install --quiet --no-cache-dir --no-compile --disable-pip-version-check \
  -r "$requirements" || exit 69
cp "$requirements" "$folder/requirements.txt"
