#!/usr/bin/env bash
# Builds the image from the packages in .build-deb (or SFMEDIR_PACKAGES), and follows README.md.
# Images stay in .build-containers. Needs root.
#   check.sh save FILE TAG...    only writes the image into a file
set -euo pipefail
SFMEDIR_PACKAGES=$(realpath "${SFMEDIR_PACKAGES:-$(dirname "$0")/../../.build-deb}")
export SFMEDIR_PACKAGES
cd "$(dirname "$0")"
repository=$(cd ../.. && pwd)
work=$repository/.build-containers
tools=$work/tools/bin
export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf
# The containers have namespaces of their own, so the build needs none.
export BUILDAH_ISOLATION=chroot SFMEDIR_IMAGE=localhost/sfmedir-check

say() { printf 'containers: %s\n' "$*" >&2; }

install_tools() {
  [ -x "$tools/podman-compose" ] && return
  python3 -m venv "$work/tools"
  "$tools/pip" install --quiet podman-compose==1.6.0
}

configure_podman() {
  cat >"$CONTAINERS_CONF" <<END
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "$work/run"
[containers]
default_ulimits = ["nofile=16384:16384", "nproc=16384:16384"]
[network]
network_backend = "netavark"
network_config_dir = "$work/networks"
END
  printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "%s"\n' \
    "$work/storage" "$work/run" >"$CONTAINERS_STORAGE_CONF"
}

build_image() {
  local base=docker.io/library/debian:12-slim
  # Without a registry, Debian's archive has the same system.
  if ! podman pull --quiet "$base" >/dev/null 2>&1; then
    base=localhost/debian:12
    podman image exists "$base" ||
      mmdebstrap --quiet --variant=minbase bookworm - | podman import --quiet - "$base"
  fi
  # The cache does not notice new packages, because they are mounted.
  podman build --quiet --no-cache --build-arg BASE="$base" --tag "$SFMEDIR_IMAGE" \
    --file Containerfile "$SFMEDIR_PACKAGES"
  podman image prune --force >/dev/null
  say "the image is built"
}

# follow HEADING: runs the commands below a heading of README.md.
follow() {
  local steps
  steps=$(PYTHONPATH=$repository/cluster/machines python -c 'import pathlib, steps, sys
print(steps.script(pathlib.Path("README.md"), sys.argv[1]))' "$1")
  timeout 900 bash -euo pipefail -c "$steps" </dev/null
}

remove_containers() {
  podman pod rm --all --force --time 0
  podman rm --all --force --time 0
  podman volume rm --all --force
  podman network prune --force
} >/dev/null

check_compose() {
  install -d -o 10001 pictures
  podman run --rm --network none --volume "$PWD/pictures:/pictures" "$SFMEDIR_IMAGE" \
    sfmedir dev phantom --out /pictures --count 1
  follow '## On one host'
  podman-compose --profile tools run --rm -T --volume "$PWD/pictures:/pictures:ro" operator \
    bash -euc 'cd; sfmedir query /pictures/* -k 1 --out found; cmp found/* /pictures/*'
  say "the cluster of compose.yaml stores and finds a picture"
  local link
  link=$(podman-compose --profile tools run --rm -T operator sfmedir login --browser |
    grep -o 'https://.*#login/[0-9a-f]*')
  curl --silent --show-error --fail --insecure --noproxy '*' --max-time 60 --request POST \
    --header @- "${link%%/#*}/api/session" <<<"Authorization: Bearer ${link##*/}" >/dev/null
  say "its page accepts a link"
}

run_cluster() {
  ip link set lo up
  # Podman must not find its name server or locks of an earlier check.
  mount -t tmpfs tmpfs /dev/shm
  mount -t tmpfs tmpfs /run
  rm -rf "$work/run" "$work/copy"
  # Work in a copy: the folder `nodes` may have the configuration of a real cluster.
  mkdir -p "$work/copy/containers"
  cp -r ../config "$work/copy"
  cp README.md ./*.sh ./*.yaml "$work/copy/containers"
  PATH=$tools:$PATH
  cd "$work/copy/containers"
  ./configure.sh
  # An interrupted check may have left containers and volumes.
  remove_containers
  trap remove_containers EXIT
  check_compose
}

case ${1:-start} in
  start | save)
    mkdir -p "$work"
    [ $# -gt 0 ] || install_tools
    configure_podman
    exec unshare --mount --propagation private ./check.sh image "${@:2}"
    ;;
  image)
    # Podman refuses control groups of both versions, which some machines have.
    umount /sys/fs/cgroup/unified 2>/dev/null || true
    build_image
    [ $# -gt 1 ] || exec unshare --net --pid --fork --kill-child --mount-proc ./check.sh cluster
    names=("${@:3}")
    names=("${names[@]/#/$SFMEDIR_IMAGE:}")
    podman tag "$SFMEDIR_IMAGE" "${names[@]}"
    podman save --quiet --output "$2" "${names[@]}"
    podman untag "$SFMEDIR_IMAGE" "${names[@]}"
    ;;
  cluster) run_cluster ;;
esac
