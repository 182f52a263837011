#!/usr/bin/env bash
# Prints the test targets that 'make test FILTER=…' must build, as a value for SFMEDIR_PART.
# Each alternative of the filter begins with the name of a target, or with a part of the name of a
# suite or a test. If one is anything else, this prints nothing, and all targets are built.
set -euo pipefail
cd "$(dirname "$0")/../Tests"
shopt -s nullglob
targets=()
# Alternatives in brackets follow a name, so they select no further target.
IFS='|' read -ra alternatives < <(sed -E 's/\([^)]*\)//g' <<<"${1:-}")
for alternative in "${alternatives[@]}"; do
  [[ $alternative =~ ^[A-Za-z0-9_]+ ]] || exit 0
  name=${BASH_REMATCH[0]}
  found=()
  for folder in */*Tests TidyTests; do
    if [[ ${folder##*/} == *"$name"* ]] ||
      grep -rqE --include='*.swift' "(struct|class|func) \w*$name" "$folder"; then
      found+=("${folder##*/}")
    fi
  done
  [ "${#found[@]}" -gt 0 ] || exit 0
  targets+=("${found[@]}")
done
printf '%s\n' "${targets[@]}" | sort -u | paste -sd,
