#!/usr/bin/env bash
# Writes the configuration of each node into the folder `nodes`, from cluster/config.
set -euo pipefail
cd "$(dirname "$0")"
mkdir -p nodes
cp ../config/cli.toml nodes/operator-1.toml
for node in kce-1 witness-1 mcs-{1,2} scs-{1..5} mo-1 mu-1 web-1 coordinator-1 participant-1; do
  example=../config/${node%-*}.toml
  # Serve metrics.
  sed -e "0,/^node = /s/^node = .*/node = \"$node\"/" \
    -e "s/^\(join_file = .*\/\).*/\1$node.join\"/" -e 's/^#\[metrics\]/[metrics]/' \
    -e 's/^#listen = "127.0.0.1:9464"/listen = "0.0.0.0:9464"/' "$example" >"nodes/$node.toml"
done
# first-day.sh makes the web server's certificate.
sed -E 's/^#(web|participant)/\1/' ../config/cli.toml >nodes/operator-with-web.toml
sed -i -e 's/^http_listen = .*/http_listen = "0.0.0.0:7480"/' \
  -e 's|^url = .*|url = "https://localhost:7480"|' \
  -e 's|^#\(.*_file = "\)/etc/sfmedir/web-|\1/var/lib/sfmedir/web/web-|' nodes/web-1.toml
