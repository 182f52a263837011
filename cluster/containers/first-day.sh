#!/usr/bin/env bash
# Makes the keys, the join files and the logs of the voters, once for each cluster. compose.yaml
# runs it with the volume of each node at /nodes/NODE.
set -euo pipefail
cd /nodes
for node in *; do
  sed "s#/var/lib/sfmedir/#/nodes/$node/#" "/etc/sfmedir/$node.toml" >"/tmp/$node.toml"
done

# This fails if there are keys, so that nothing below is ever repeated.
sfmedir-kce init --config /tmp/kce-1.toml --sheet /sheet/recovery-sheet.txt
chown --reference=/sheet /sheet/recovery-sheet.txt
for node in *; do
  role=${node%-*}
  case $node in
    kce-1) continue ;;
    operator-1) folder=$node role=operator,uploader,reader ;;
    *) folder=$node/$role ;;
  esac
  install -d -m 700 "$folder"
  sfmedir-kce token --config /tmp/kce-1.toml --role "$role" --node "$node" \
    --out "$folder/$node.join"
done
sfmedir-mcs --config /tmp/mcs-1.toml --initialize
sfmedir-mcs --config /tmp/mcs-2.toml --initialize
sfmedir-mcs --config /tmp/witness-1.toml --witness --initialize
if [ -d web-1 ]; then
  openssl req -x509 -newkey rsa:3072 -nodes -days 365 -subj /CN=localhost \
    -addext subjectAltName=DNS:localhost,DNS:web-1.example -keyout web-1/web/web-key.pem \
    -out web-1/web/web-certificate.pem 2>/dev/null
fi
chown -R 10001:10001 /nodes /etc/credstore
