#!/usr/bin/env bash
# Builds the image, and runs its arguments as a command beside a real Kubernetes. Needs root.
set -euo pipefail
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
version=$(sed -n 's/^appVersion: "\(.*\)"/\1/p' cluster/helm/Chart.yaml)
cluster/lab/containers/podman.sh save "$work/image.tar" localhost/sfmedir-check:{"$version",next}
# The guide needs the command line on this machine.
PATH=$PWD/.build-servers/kubernetes/bin:${SFMEDIR_BIN:-$PWD/.build/release}:$PATH
cluster/lab/kubernetes/cluster.sh "$work" "$work/image.tar" \
  env SFMEDIR_TEST_KUBECONFIG="$work/super-admin.conf" "$@"
