#!/usr/bin/env bash
# Installs make and Swift in the container of a job. Swift's toolchain for Debian 12 also runs on
# Debian 13.
set -euo pipefail
version=6.3.1
name=swift-$version-RELEASE
url=https://download.swift.org/swift-$version-release/debian12/$name/$name-debian12.tar.gz

apt-get install -qq --no-install-recommends bzip2 curl gpg gpg-agent make procps shellcheck
# The workspace belongs to the runner's user, and the job runs as root.
git config --global --add safe.directory '*'

download=$(mktemp -d)
trap 'rm -rf "$download"' EXIT
cd "$download"
curl --fail --silent --show-error --location --compressed --retry 5 \
  --output keys.asc https://www.swift.org/keys/all-keys.asc
curl --fail --silent --show-error --location --retry 5 \
  --output swift.tar.gz "$url" --output swift.tar.gz.sig "$url.sig"
gpg --homedir . --quiet --import keys.asc
gpg --homedir . --verify swift.tar.gz.sig swift.tar.gz
mkdir -p /opt/swift
tar --extract --file swift.tar.gz --directory /opt/swift --strip-components=1
echo /opt/swift/usr/bin >>"$GITHUB_PATH"
