#!/usr/bin/env bash
# Turns a folder of packages into a signed apt repository.
#
#   repository.sh FOLDER
#
# SIGNING_KEY is the fingerprint of a key in the caller's GnuPG keyring. Without it, the script
# signs with a key for tests, which it keeps in .build-deb-key.
set -euo pipefail
repository=$(cd "$(dirname "$0")/../.." && pwd)
cd "$1"

key=${SIGNING_KEY:-}
if [ -z "$key" ]; then
  # The secret must stay out of the folder, because people publish all of it.
  export GNUPGHOME=$repository/.build-deb-key
  install -d -m 700 "$GNUPGHOME"
  trap 'gpgconf --kill gpg-agent' EXIT
  key="SFMedIR test key"
  gpg --list-secret-keys "$key" >/dev/null 2>&1 ||
    gpg --quiet --batch --passphrase '' --quick-generate-key "$key" ed25519 sign never
  echo "WARNING: the repository is signed with a test key, which lies unprotected in" \
    ".build-deb-key; for a release give make SIGNING_KEY=FINGERPRINT" >&2
fi

rm -f InRelease
apt-ftparchive packages . >Packages
release=$(apt-ftparchive -o APT::FTPArchive::Release::Origin=SFMedIR release .)
gpg --local-user "$key" --digest-algo SHA512 --clearsign --output InRelease <<<"$release"
gpg --export "$key" >sfmedir.gpg
gpg --show-keys sfmedir.gpg
