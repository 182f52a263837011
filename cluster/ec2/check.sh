#!/usr/bin/env bash
# Checks the templates without an AWS account: cfn-lint, the stacks in moto, and the user data of
# all machines with cloud-init and shellcheck. Exits with 69 if the tools cannot be installed.
# If the argument is the absolute path of a folder with packages, it also boots the machines.
set -euo pipefail
cd "$(dirname "$0")"

tools=$PWD/.build-tools
# Cloud-init needs the last two.
packages=(cfn-lint==1.64.0 'moto[server]==5.2.7' configobj==5.0.9 oauthlib==4.0.1)
if [ "$(cat "$tools/packages" 2>/dev/null)" != "${packages[*]}" ]; then
  rm -rf "$tools"
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check "${packages[@]}" || exit 69
  # Do not install cloud-init: it would configure this machine at its next start.
  (cd "$tools" && apt-get download -qq cloud-init && dpkg-deb -x cloud-init_*.deb .) || exit 69
  echo "${packages[*]}" >"$tools/packages"
fi

"$tools/bin/cfn-lint" --regions eu-central-1 --template ./*.yaml
data=$(mktemp -d)
trap 'rm -rf "$data"' EXIT
"$tools/bin/python" -W ignore check.py "$data"
for file in "$data"/*.yaml; do
  PYTHONPATH=$tools/usr/lib/python3/dist-packages "$tools/bin/python" -m cloudinit.cmd.main \
    schema --config-file "$file"
done
shellcheck "$data"/*.sh
[ $# -eq 0 ] || "$tools/bin/python" -W ignore boot.py "$data" "$1"
