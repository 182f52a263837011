#!/usr/bin/env bash
# Checks that apt accepts the repository of `make deb`, and refuses it after a change. apt keeps
# its state in a temporary folder, so the machine does not change.
#
#   check-repository.sh FOLDER
set -euo pipefail
folder=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
package=$(basename "$folder"/sfmedir-reader_*.deb)
echo "deb [signed-by=$folder/sfmedir.gpg] file:$work/copy ./" >sources.list
# This file is read first, so apt ignores the machine's configuration and its hooks.
export APT_CONFIG=$work/apt.conf LC_ALL=C
cat >apt.conf <<END
Dir::Etc "$work";
Dir::State "$work/state";
Dir::Cache "$work/state";
APT::Sandbox::User "$(id -un)";
END

# download FILE SCRIPT: changes a file of a new copy with sed, and downloads the package.
download() {
  rm -rf copy state ./*.deb
  mkdir -p copy state/lists/partial apt.conf.d preferences.d
  cp "$folder"/{InRelease,Packages,"$package"} copy
  sed -i "$2" "copy/$1"
  { apt-get update && apt-get download sfmedir-reader; } >log 2>&1
}

fail() {
  cat log >&2
  echo "check-repository.sh: $1" >&2
  exit 1
}

# refuses FILE SCRIPT REASON
refuses() {
  if download "$1" "$2"; then fail "apt accepts a changed $1"; fi
  grep -q "$3" log || fail "apt refuses a changed $1, but not with '$3'"
}

download Packages '' || fail "apt refuses the repository"
cmp "$package" "$folder/$package"
refuses "$package" '2s/debian/Debian/' 'Hash Sum mismatch'
refuses Packages 's/^Package: sfmedir-scs/Package: sfmedir-SCS/' 'Hash Sum mismatch'
# The apt of Debian 13 has the second message.
refuses InRelease 's/^Origin: S/Origin: s/' 'BADSIG\|signature verification failed'
echo "apt accepts the repository, and refuses a changed package, index or release file"
