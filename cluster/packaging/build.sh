#!/usr/bin/env bash
# Makes the Debian packages from a release build: `make deb` calls it. They lie in .build-deb,
# which is also a signed apt repository.
#
#   build.sh [--for-release | --debug BUILD_FOLDER]
#
# With --for-release a missing model is an error, and release.sh makes the repository.
# With --debug it packs the debug build of that folder into .build-deb-debug. These packages are
# for tests: they are not compressed, and lintian does not check them.
set -euo pipefail
repository=$(cd "$(dirname "$0")/../.." && pwd)
packaging=$repository/cluster/packaging
option=${1:-}
if [ $# -eq 0 ] || [ "$*" = --for-release ]; then
  kind=release build=$repository/.build out=$repository/.build-deb
  # Higher levels of xz take minutes and save little.
  compression=(-Zxz -z1)
elif [ $# -eq 2 ] && [ "$1" = --debug ]; then
  kind=debug build=$(realpath "$2") out=$repository/.build-deb-debug
  compression=(-Znone)
else
  echo "usage: build.sh [--for-release | --debug BUILD_FOLDER]" >&2
  exit 64
fi
cd "$repository"
commit=$(git rev-parse --short=7 HEAD 2>/dev/null || true)
daemons=(kce mcs scs mo mu pacs web)
# Debian 12's debhelper finds units only in /lib. Debian 13 allows them only in /usr/lib.
units=usr/lib/systemd/system
if dpkg --compare-versions "$(dpkg-query -W -f '${Version}' debhelper)" lt 13.11.6; then
  units=lib/systemd/system
fi

# The last commit's time makes all builds of a commit equal.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH DEB_RULES_REQUIRES_ROOT=no
rm -rf "$out"
mkdir -p "$out/work"
cp -r "$packaging/debian" "$out/work/"
cd "$out/work"

programs=$out/work/programs
"$packaging/link.py" "$build/$kind.yaml" "$commit" "$programs" sfmedir sfmedir-{reader,detector} \
  "${daemons[@]/#/sfmedir-}" sfmedir-{learn,coordinator,participant,trainer}

if [ "$kind" = release ] && grep -q SFMEDIR_TRANSPORT_FAULTS "$programs/sfmedir-scs"; then
  echo "build.sh: these programs can inject faults; run 'make build' without FAULTS" >&2
  exit 1
fi

write_changelog() {
  local version
  version=$("$programs/sfmedir" --version | grep -o '[0-9][^ ]*' | head -n 1)
  version=${version%+*}
  # Builds of one version are ordered by time. A tag marks the release.
  if [ -z "$(git -C "$repository" tag --points-at HEAD --list "v$version" 2>/dev/null)" ]; then
    version+="+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)"
  fi
  # Debian sorts 1.0.0~rc.1 before 1.0.0.
  version=${version/-/\~}
  cat >debian/changelog <<END
sfmedir ($version) unstable; urgency=medium

  * Build of commit ${commit:-unknown}.

 -- $(sed -n 's/^Maintainer: //p' debian/control)  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
END
}

# install_program NAME SECTION [PACKAGE]: the program, its manual page and its completions.
install_program() {
  local name=$1 section=$2 root=debian/${3:-$1} day package
  day=$(date -u -d "@$SOURCE_DATE_EPOCH" +%F)
  install -D -m 755 "$programs/$name" "$root/usr/bin/$name"
  install -d "$root/usr/share/man/man$section" "$root/usr/share/bash-completion/completions" \
    "$root/usr/share/zsh/vendor-completions" "$root/usr/share/fish/vendor_completions.d"
  "$packaging/manual.py" "$programs/$name" "$section" "$day" \
    >"$root/usr/share/man/man$section/$name.$section"
  # bash reads the file, so it needs no interpreter line.
  "$programs/$name" --generate-completion-script bash | sed '1{/^#!/d}' \
    >"$root/usr/share/bash-completion/completions/$name"
  "$programs/$name" --generate-completion-script zsh \
    >"$root/usr/share/zsh/vendor-completions/_$name"
  "$programs/$name" --generate-completion-script fish \
    >"$root/usr/share/fish/vendor_completions.d/$name.fish"
  # The licences of these packages require their notices.
  for package in swift-crypto swift-log; do
    install -D -m 644 "$build/checkouts/$package/NOTICE.txt" \
      "$root/usr/share/doc/${3:-$1}/NOTICE.$package"
  done
}

# install_unit PACKAGE ROLE: the unit, its user and folders, and an example of the configuration.
install_unit() {
  local root=debian/$1 role=$2
  install -d "$root/$units" "$root/etc/sfmedir"
  cat "$packaging/units/sfmedir-$role.service" "$packaging/units/common.conf" \
    >"$root/$units/sfmedir-$role.service"
  install -D -m 644 "$repository/cluster/config/$role.toml" \
    "$root/usr/share/doc/$1/examples/$role.toml"
  echo "u sfmedir-$role - \"SFMedIR $role\" /var/lib/sfmedir/$role" >>"debian/$1.sysusers"
  cat >>"debian/$1.tmpfiles" <<END
d /etc/credstore 0700 root root
d /var/lib/sfmedir/$role 0700 sfmedir-$role sfmedir-$role
END
}

# install_seal_key ROLE: the unit and the script that encrypt the daemon's seal key.
install_seal_key() {
  local name=sfmedir-$1
  install -D -m 755 "$packaging/seal-key.sh" "debian/$name/usr/libexec/$name/seal-key"
  sed "s/@ROLE@/$1/g" "$packaging/units/seal-key.service" \
    >"debian/$name/$units/$name-seal-key.service"
}

install_files() {
  local role file documents=debian/sfmedir/usr/share/doc/sfmedir
  install_program sfmedir 1
  install -D -m 644 "$repository/cluster/config/cli.toml" "$documents/examples/cli.toml"
  install -D -m 644 "$repository/cluster/config/rsyslog.conf" "$documents/examples/rsyslog.conf"
  install -m 644 "$repository/cluster/config/nginx.conf" "$documents/examples/nginx.conf"
  "$packaging/documents.py" "$documents"
  for file in dashboard.json prometheus.yml sfmedir.rules.yml; do
    install -D -m 644 "$repository/cluster/monitoring/$file" \
      "debian/sfmedir/usr/share/sfmedir/monitoring/$file"
  done
  for role in "${daemons[@]}"; do
    install_program "sfmedir-$role" 8
    install_unit "sfmedir-$role" "$role"
  done
  for role in mcs mo mu; do install_seal_key "$role"; done
  install_program sfmedir-reader 8
  install_program sfmedir-detector 8 sfmedir-mo
  install_unit sfmedir-mcs witness
  cat "$packaging"/units/{sfmedir-scs@.service,common.conf} \
    >"debian/sfmedir-scs/$units/sfmedir-scs@.service"
  install -D -m 644 "$repository/Models/default.safetensors" \
    debian/sfmedir-model/usr/share/sfmedir/models/default.safetensors
  install_encoder debian/sfmedir-model/usr/share/sfmedir/models/encoder.safetensors
  install_text_detector debian/sfmedir-model/usr/share/sfmedir/models/text-detector
  install_sentence_model debian/sfmedir-model/usr/share/sfmedir/models/sentences.safetensors
}

install_learning() {
  local role documents=debian/sfmedir-learn/usr/share/doc/sfmedir-learn
  install_program sfmedir-learn 1
  install_program sfmedir-trainer 8 sfmedir-learn
  for role in coordinator participant; do
    install_program "sfmedir-$role" 8 sfmedir-learn
    install_unit sfmedir-learn "$role"
  done
  install -m 644 "$repository"/cluster/lab/train/{,head-}terms.json "$documents/examples"
}

install_encoder() {
  local file=${XDG_CACHE_HOME:-$HOME/.cache}/sfmedir/encoder.safetensors
  if [ -e "$file" ] || "$programs/sfmedir" admin model fetch; then
    install -m 644 "$file" "$1"
  elif [ "$option" = --for-release ]; then
    echo "build.sh: a release needs the encoder; see 'sfmedir admin model fetch --help'" >&2
    exit 1
  else
    echo "WARNING: sfmedir-model has no encoder; see 'sfmedir admin model fetch --help'" >&2
  fi
}

install_text_detector() {
  local folder=${SFMEDIR_TEXT_DETECTOR:-${XDG_CACHE_HOME:-$HOME/.cache}/sfmedir/text-detector}
  local fetch=("$programs/sfmedir" admin model fetch --text-detector --out "$1")
  if [ -d "$folder" ]; then fetch+=("$folder"); fi
  "${fetch[@]}" && return
  echo "WARNING: sfmedir-model has no text detector; see 'sfmedir admin model fetch --help'" >&2
  [ "$option" != --for-release ]
}

# Its download is ten times that of the other models, so only a release waits for it.
install_sentence_model() {
  local file=${XDG_CACHE_HOME:-$HOME/.cache}/sfmedir/sentences.safetensors
  if [ "$option" = --for-release ]; then
    "$programs/sfmedir" admin model fetch --sentences --out "$1"
  elif [ -e "$file" ]; then
    install -m 644 "$file" "$1"
  else
    echo "sfmedir-model has no sentence model; 'sfmedir admin model fetch --sentences' gets it" >&2
  fi
}

write_changelog
dh_prep
install_files
install_learning
mapfile -t packages < <(dh_listpackages)
"$packaging/sbom.py" "$build" "$kind" "$(dpkg-parsechangelog -S Version)" "${packages[@]/#/debian/}"
dh_installdocs
dh_installchangelogs
dh_installsysusers
dh_installtmpfiles
# An upgrade leaves running voters alone: if two machines upgraded at the same time, the cluster
# would stop. The administrator restarts one after the other.
dh_installsystemd --package=sfmedir-mcs --no-stop-on-upgrade --no-restart-after-upgrade
dh_installsystemd --no-package=sfmedir-mcs
# Compression would rename the targets of the documents' links.
dh_compress --package=sfmedir --exclude=usr/share/doc/sfmedir/
gzip -9n debian/sfmedir/usr/share/doc/sfmedir/changelog
dh_compress --no-package=sfmedir --exclude=.toml
dh_fixperms
dh_strip --no-automatic-dbgsym
dh_shlibdeps
dh_installdeb
dh_gencontrol
dh_md5sums
dh_builddeb --destdir="$out" -- "${compression[@]}"

cd "$out"
rm -rf work
[ "$kind" = debug ] || lintian --fail-on error,warning ./*.deb
if [ "$option" != --for-release ]; then
  "$packaging/repository.sh" .
  "$packaging/check-repository.sh" .
fi
stat --format='%s %n' ./*.deb | numfmt --to=iec
