#!/usr/bin/env bash
# Makes all files of a release from the current commit: `make release` calls it. Needs root.
# docs/operate/packages.md lists the files.
#
# Their folder, .build-release/sfmedir-VERSION, appears only when it is complete. The Debian
# systems and their builds stay beside it, so the next run compiles only what has changed.
set -euo pipefail
umask 022
cd "$(dirname "$0")/../.."
repository=$PWD packaging=$PWD/cluster/packaging work=$PWD/.build-release
unfinished=$work/unfinished
declare -A suites=([12]=bookworm [13]=trixie)

say() { printf 'release: %s\n' "$*" >&2; }

fail() {
  say "$@"
  exit 1
}

# step DESCRIPTION COMMAND...
step() {
  current_step=$1
  say "$1"
  "${@:2}"
}

check_commit() {
  local changes tag
  changes=$(git status --porcelain --untracked-files=normal)
  [ -z "$changes" ] || fail "commit or remove these changes first:"$'\n'"$changes"
  for tag in $(git tag --points-at "$commit" --list 'v[0-9]*'); do
    [ "$tag" = "v$version" ] || fail "the commit has the tag $tag, but its version is $version"
  done
  if ! tag=$(git rev-parse --quiet --verify "refs/tags/v$version^{commit}"); then
    say "WARNING: the tag v$version is missing, so the Debian version gets the commit's time"
  elif [ "$tag" != "$commit" ]; then
    fail "the tag v$version is on another commit; check that out, or raise the version"
  fi
}

install_tools() {
  cluster/install-dependencies.sh apt-utils gpg gpg-agent mmdebstrap debian-archive-keyring \
    podman crun netavark
  cluster/lab/conda-environment.sh "$work/helm" kubernetes-helm
  cluster/python-environment.sh "$work/python" "$packaging/requirements.txt"
  [ -z "${SIGNING_KEY:-}" ] || gpg --list-secret-keys "$SIGNING_KEY" >/dev/null ||
    fail "your GnuPG keyring lacks the secret key $SIGNING_KEY"
}

make_wheel_and_chart() {
  # An export of the commit has no ignored file, such as a recovery sheet.
  git archive --prefix=export/ "$commit" Clients/python cluster/helm | tar -x -C "$unfinished"
  "$work/python/bin/pip" wheel --quiet --no-deps --no-index --no-build-isolation \
    --wheel-dir "$unfinished" "$unfinished/export/Clients/python"
  "$work/helm/bin/helm" package --destination "$unfinished" "$unfinished/export/cluster/helm"
  rm -r "$unfinished/export"
}

# make_packages RELEASE: builds in a system of that Debian release, so with its libraries.
make_packages() (
  local name=sfmedir-$version-debian$1-$architecture
  git init --quiet "$work/debian$1/source"
  cd "$work/debian$1/source"
  git fetch --quiet --depth=1 --no-tags --prune "$repository" "$commit" '+refs/tags/*:refs/tags/*'
  git checkout --quiet --force --detach "$commit"
  # Only this machine has the caller's settings for Git, such as a mirror.
  swift package resolve
  "$packaging/in-debian.sh" "${suites[$1]}" "$work/debian$1/system" sh -ec \
    'cluster/install-dependencies.sh debhelper lintian
    make build
    cluster/packaging/build.sh --for-release'
  "$packaging/repository.sh" .build-deb
  "$packaging/check-repository.sh" .build-deb
  tar --create --file "$unfinished/$name.tar" --transform "s/^\.build-deb/$name/" --sort=name \
    --mtime="@$SOURCE_DATE_EPOCH" .build-deb
)

make_image() {
  local file=$unfinished/sfmedir-$version-image-$architecture.tar
  SFMEDIR_PACKAGES=$work/debian12/source/.build-deb cluster/lab/containers/podman.sh save \
    "$file" localhost/sfmedir:{"$version",latest}
  gzip --no-name "$file"
}

write_checksums() (
  cd "$unfinished"
  local files=(*)
  sha256sum "${files[@]}" >SHA256SUMS
  [ -z "${SIGNING_KEY:-}" ] || gpg --local-user "$SIGNING_KEY" --armor --detach-sign SHA256SUMS
)

version=$("$packaging/version.sh")
commit=$(git rev-parse HEAD)
check_commit
[ "$(id -u)" -eq 0 ] || fail "this needs root; run: sudo env PATH=\"\$PATH\" make release"
architecture=$(dpkg --print-architecture)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

mkdir -p "$work"
exec 9>"$work/lock"
flock --nonblock 9 || fail "another release is being made in $work"
out=$work/sfmedir-$version
# Remove an earlier commit's files, because after a failure they would look like the result.
rm -rf "$out" "$unfinished"
mkdir "$unfinished"
trap 'rm -rf "$unfinished"; say "stopped while $current_step; the next run reuses the builds"' EXIT

# The short steps come first, so that their failures show early.
step "installing the tools" install_tools
step "making the wheel and the chart" make_wheel_and_chart
step "making the packages for Debian 12" make_packages 12
step "making the container image" make_image
step "making the packages for Debian 13" make_packages 13
step "writing the bill of materials" "$packaging/release_sbom.py" "$unfinished" "$version"
step "writing the checksums" write_checksums
mv "$unfinished" "$out"
trap - EXIT
say "version $version is in $out"
ls -1sh "$out"
