#!/usr/bin/env bash
# Runs a master or the witness, and creates its log at its first start. A voter that has lost its
# volume gets an empty log too, but never votes with it: its token is used up.
set -euo pipefail
config=/etc/sfmedir/$POD.toml
node=$(sed -n '0,/^node = /s/^node = "\(.*\)"/\1/p' "$config")
words=(sfmedir-mcs --config "$config")
[[ $node != witness-* ]] || words+=(--witness)
state=/var/lib/sfmedir/${node%-*}
if [ ! -e "$state/raft" ] && [ ! -e "$state/identity" ]; then
  join=()
  grep -qx "$node" /run/credentials/first-voters || join=(--join)
  "${words[@]}" --initialize "${join[@]}"
fi
exec "${words[@]}"
