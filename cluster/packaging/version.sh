#!/usr/bin/env bash
# Prints the version. Its source is Build.swift. The chart and the Python package can be installed
# straight from the repository, so each has a copy. The script fails if a copy differs.
set -euo pipefail
cd "$(dirname "$0")/../.."
source=Sources/Core/Base/Build.swift

fail() {
  echo "version.sh: $*" >&2
  exit 1
}

# expect FILE LINE
expect() {
  grep -qxF "$2" "$1" || fail "$source has version $version, so $1 needs the line: $2"
}

version=$(sed -n 's/.* let version = \["\([^"]*\)".*/\1/p' "$source")
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-rc\.[0-9]+)?$ ]] ||
  fail "$source needs a version such as 1.2.3 or 1.2.3-rc.1, but has '$version'"
expect cluster/helm/Chart.yaml "version: $version"
expect cluster/helm/Chart.yaml "appVersion: \"$version\""
expect Clients/python/pyproject.toml "version = \"${version/-rc./rc}\""
echo "$version"
