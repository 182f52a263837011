#!/usr/bin/env bash
# Installs the Debian packages that SFMedIR needs and those named as arguments, and checks the
# versions of libcurl and Swift. Exits with 69 if something is missing and cannot be installed.
# SFMEDIR_DEPENDENCIES=skip skips the Debian packages, for machines with other sources of libraries.
set -euo pipefail

# Use only names that Debian 12, Debian 13 and Ubuntu 24.04 have.
packages=(
  g++ binutils-gold git libncurses6 libxml2 tzdata # for Swift itself
  libprotobuf-c-dev protobuf-c-compiler libssl-dev libopenblas-dev libisal-dev libzstd-dev
  libsqlite3-dev libstemmer-dev libpq-dev libpng-dev libjpeg-dev libdcmtk-dev zlib1g-dev
  libcharls-dev libopenjp2-7-dev libtiff-dev libnifti2-dev libpoppler-cpp-dev
  libopencv-dnn-dev libopencv-imgproc-dev libsentencepiece-dev
  libmicrohttpd-dev libcurl4-openssl-dev libcjose-dev libarchive-dev libexpat1-dev
  curl ca-certificates # the demo calls the page, and downloads the encoder
  python3 python3-protobuf protobuf-compiler # for Tests/Interop
  openssl # for tests of certificates
  "$@"
)
swift_major=6
swift_minor=3
curl_version=7.85.0 # for CURLOPT_PROTOCOLS_STR

say() { printf 'install-dependencies: %s\n' "$*" >&2; }

fail() {
  say "$@"
  exit 69
}

# A package can provide other names: before Debian 13, binutils provides binutils-gold.
missing_packages() {
  local package installed
  installed=$(dpkg-query -W -f='${db:Status-Status} ${Package} ${Provides}\n' |
    sed -n 's/^installed //p' | tr ', ' '\n')
  for package in "${packages[@]}"; do
    grep -qxF -- "$package" <<<"$installed" || printf '%s\n' "$package"
  done
}

# sudo reads the password from the terminal, even if all streams are redirected. Without a terminal
# it fails at once.
can_become_root() {
  [ "$(id -u)" -eq 0 ] || { command -v sudo >/dev/null && sudo true; }
}

as_root() {
  if [ "$(id -u)" -eq 0 ]; then
    DEBIAN_FRONTEND=noninteractive "$@"
  else
    sudo env DEBIAN_FRONTEND=noninteractive "$@"
  fi
}

install_packages() {
  # A machine that has just booted often installs updates, and holds the lock meanwhile.
  local options=(-qq -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 --no-install-recommends -y)
  # If the package lists are outdated, update them and try again.
  if as_root apt-get install "${options[@]}" "$@" >/dev/null 2>&1; then return 0; fi
  as_root apt-get update -qq >&2 || true
  as_root apt-get install "${options[@]}" "$@" >&2
}

check_packages() {
  [ "${SFMEDIR_DEPENDENCIES:-}" = skip ] && return 0
  if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
    fail "this is neither Debian nor Ubuntu; install the equivalents of ${packages[*]}," \
      "then set SFMEDIR_DEPENDENCIES=skip"
  fi
  local missing
  mapfile -t missing < <(missing_packages)
  [ "${#missing[@]}" -eq 0 ] && return 0
  say "installing ${missing[*]}"
  can_become_root || fail "cannot use sudo; run this as root, then try again:" \
    "apt-get update && apt-get install --no-install-recommends ${missing[*]}"
  install_packages "${missing[@]}" || true
  mapfile -t missing < <(missing_packages)
  [ "${#missing[@]}" -eq 0 ] || fail "apt-get could not install: ${missing[*]}"
}

check_swift() {
  local line version major minor
  command -v swift >/dev/null ||
    fail "Swift $swift_major.$swift_minor is missing; see https://www.swift.org/install/linux"
  line=$(swift --version 2>/dev/null | grep -o 'Swift version [0-9]*\.[0-9]*' | head -n 1 || true)
  version=${line##* }
  major=${version%%.*}
  minor=${version##*.}
  if ! [[ $version =~ ^[0-9]+\.[0-9]+$ ]] ||
    [ "$major" -lt "$swift_major" ] ||
    { [ "$major" -eq "$swift_major" ] && [ "$minor" -lt "$swift_minor" ]; }; then
    fail "Swift $swift_major.$swift_minor or later is needed, not ${version:-an unknown version};" \
      "see https://www.swift.org/install/linux"
  fi
}

# Without curl-config, the compiler reports a libcurl that is missing or too old.
check_curl() {
  local version
  version=$(curl-config --version 2>/dev/null) || return 0
  version=${version#libcurl }
  printf '%s\n' "$curl_version" "$version" | sort --version-sort --check=quiet ||
    fail "libcurl $curl_version or later is needed, not $version; use Debian 12, Ubuntu 24.04" \
      "or a later system"
}

check_packages
check_curl
check_swift
