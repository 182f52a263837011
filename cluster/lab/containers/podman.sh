#!/usr/bin/env bash
# Builds the image from the packages in .build-deb (or SFMEDIR_PACKAGES), with a Podman whose images
# stay in .build-containers. Needs root.
#   podman.sh run COMMAND...      runs a command in the repository, in a network of its own
#   podman.sh save FILE NAME...   writes the image into a file
set -euo pipefail
SFMEDIR_PACKAGES=$(realpath "${SFMEDIR_PACKAGES:-$(dirname "$0")/../../../.build-deb}")
export SFMEDIR_PACKAGES
self=$(realpath "$0")
cd "$(dirname "$self")/../../.."
work=$PWD/.build-containers
export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf
# The containers have namespaces of their own, so the build needs none.
export BUILDAH_ISOLATION=chroot SFMEDIR_IMAGE=localhost/sfmedir-check

say() { printf 'containers: %s\n' "$*" >&2; }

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
    --file "$PWD/cluster/containers/Containerfile" "$SFMEDIR_PACKAGES"
  podman image prune --force >/dev/null
  say "the image is built"
}

remove_containers() {
  podman pod rm --all --force --time 0
  podman rm --all --force --time 0
  podman volume rm --all --force
  podman network prune --force
} >/dev/null

run_inside() {
  ip link set lo up
  # Podman must not find its name server or locks of an earlier check.
  mount -t tmpfs tmpfs /dev/shm
  mount -t tmpfs tmpfs /run
  rm -rf "${work:?}/run"
  # An interrupted check may have left containers and volumes.
  remove_containers
  trap remove_containers EXIT
  "$@"
}

case $1 in
  run | save)
    mkdir -p "$work"
    configure_podman
    exec unshare --mount --propagation private "$self" image "$@"
    ;;
  image)
    # Podman refuses control groups of both versions, which some machines have.
    umount /sys/fs/cgroup/unified 2>/dev/null || true
    build_image
    shift
    [ "$1" = save ] ||
      exec unshare --net --pid --fork --kill-child --mount-proc "$self" inside "${@:2}"
    names=("${@:3}")
    podman tag "$SFMEDIR_IMAGE" "${names[@]}"
    podman save --quiet --output "$2" "${names[@]}"
    podman untag "$SFMEDIR_IMAGE" "${names[@]}"
    ;;
  inside) run_inside "${@:2}" ;;
esac
