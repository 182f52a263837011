#!/usr/bin/env bash
# Runs a command as root in a minimal Debian system. The system shares three folders with this
# machine: the current folder, Swift's toolchain, and the cache with the encoder.
#
#   in-debian.sh SUITE SYSTEM_FOLDER COMMAND...
#
# The first call installs SUITE, for example trixie, into SYSTEM_FOLDER. Later calls reuse it.
set -euo pipefail
# In a namespace of its own, an interrupted run leaves no mounts behind.
[ "$1" = --unshared ] || exec unshare --mount --propagation private "$0" --unshared "$@"
suite=$2 system=$(realpath -m "$3")
shift 3

# The compiler knows its folder also if a version manager such as swiftly starts it.
swift=$(swiftc -print-target-info | sed -n 's|.*"runtimeResourcePath": "\(.*\)/lib/swift".*|\1|p')
if [ -z "$swift" ] || [ "$swift" = /usr ]; then
  echo "in-debian.sh: Swift needs a folder of its own; unpack its toolchain for Debian 12" \
    "outside of /usr, and put that first in PATH" >&2
  exit 69
fi

if [ ! -d "$system" ]; then
  echo "installing Debian $suite into $system" >&2
  rm -rf --one-file-system "$system.new"
  mmdebstrap --quiet --variant=apt --include=make,ca-certificates --dpkgopt=force-unsafe-io \
    --aptopt='Acquire::Retries "5"' --keyring=/usr/share/keyrings/debian-archive-keyring.gpg \
    "$suite" "$system.new"
  # Behind a proxy, downloads need the authorities that this machine has added.
  cp -rL /usr/local/share/ca-certificates "$system.new/usr/local/share"
  chroot "$system.new" /usr/sbin/update-ca-certificates >/dev/null
  mv "$system.new" "$system"
fi

cache=${XDG_CACHE_HOME:-$HOME/.cache}/sfmedir
mkdir -p "$cache"
cp --remove-destination /etc/hosts /etc/resolv.conf "$system/etc"
mount --bind "$system" "$system"
for folder in /dev /proc /sys "$swift" "$cache" "$PWD"; do
  mkdir -p "$system$folder"
  mount --rbind "$folder" "$system$folder"
done
exec chroot "$system" /usr/bin/env --chdir="$PWD" -u TMPDIR -u MAKEFLAGS -u SFMEDIR_DEPENDENCIES \
  LC_ALL=C.UTF-8 PATH="$swift/bin:/usr/sbin:/usr/bin" "$@"
