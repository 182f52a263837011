#!/bin/bash
# Gives a master, an owner or a user its seal key as an encrypted systemd credential. Root runs it
# before each start of the daemon (units/seal-key.service).
#
#   seal-key.sh CONFIGURATION STATE_FOLDER CREDENTIAL
set -euo pipefail
configuration=$1 state=$2 credential=$3
plain=$state/seal.key
umask 077

# The daemon controls its folder, so a link there must not lead root to another secret.
as_daemon() {
  setpriv --reuid="$(stat -c %u "$state")" --regid="$(stat -c %g "$state")" --clear-groups "$@"
}

decrypt() { systemd-creds decrypt --name=seal-key "$1" -; }

# encrypt COMMAND...: stores the command's output. It uses the TPM if that works. The key is bound
# to no measurement, so it outlasts an update of the firmware.
encrypt() {
  local key
  mkdir -p "$(dirname "$credential")"
  for key in auto host; do
    if "$@" | systemd-creds encrypt --name=seal-key --with-key=$key --tpm2-pcrs= - \
      "$credential.new" && [ "$(decrypt "$credential.new" | wc -c)" = 32 ]; then
      sync "$credential.new"
      mv "$credential.new" "$credential"
      sync "$(dirname "$credential")"
      return
    fi
  done
  rm -f "$credential.new"
  echo "seal-key.sh: the seal key cannot be encrypted, so the daemon stores no keys" >&2
  return 1
}

# systemd starts no daemon whose credential it cannot decrypt, as on a copy of the disk. The key
# control entity delivers the daemon's keys again.
# A TPM can be busy just after the boot.
opens() { decrypt "$credential" >/dev/null || { sleep 3 && decrypt "$credential" >/dev/null; }; }
if [ -e "$credential" ] && ! opens; then
  echo "seal-key.sh: this machine cannot decrypt $credential, so it gets a new key" >&2
  mv --backup=numbered "$credential" "$credential.old"
fi

if [ -e "$plain" ] && ! grep -Eq '^\s*seal_key_(file|command)\s*=' "$configuration"; then
  # A plain key is newer than the credential: an older program has made it.
  encrypt as_daemon cat "$plain"
  as_daemon mv "$plain" "$plain.old"
elif [ ! -e "$credential" ]; then
  encrypt head -c 32 /dev/urandom
fi
# The daemon must never find an overwritten key under its name.
if [ -e "$plain.old" ]; then as_daemon shred --remove=unlink "$plain.old"; fi
