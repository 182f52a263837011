#!/usr/bin/env bash
# Makes the keys, and the secret `join` with a token for each pod, once in the life of a cluster.
#   first-day.sh POD:NODE:ROLES...
set -euo pipefail
config=/etc/sfmedir/kce-1.toml
api=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1
cd /var/lib/sfmedir
[ ! -e admitted ] || exit 0
[ "$POD" = kce-1 ] || [ ! -e kce/key-store ] || exit 0

# secrets PATH OPTION...: prints the status of a call to Kubernetes.
secrets() {
  curl --silent --show-error --max-time 30 --output "${reply:-/dev/null}" \
    --write-out '%{http_code}' \
    --cacert /run/api/ca.crt --header @<(echo "Authorization: Bearer $(</run/api/token)") \
    "${@:2}" "$api/namespaces/$NAMESPACE/secrets$1"
}

# The secret may not exist when a standby's pod is made, so the pod cannot mount its token.
if [ "$POD" != kce-1 ]; then
  umask 077
  [ "$(reply=/dev/shm/join secrets /join)" = 200 ]
  grep -o "\"$POD\": *\"[^\"]*" /dev/shm/join | cut -d'"' -f4 | base64 --decode >token
  rm /dev/shm/join
  exit
fi

admit() {
  local entry pod node roles voters='' data=''
  [ -e kce/key-store ] || sfmedir-kce init --config $config
  for entry in "$@"; do
    IFS=: read -r pod node roles <<<"$entry"
    rm -f token
    sfmedir-kce token --config $config --role "$roles" --node "$node" --out token
    data+="\"$pod\": \"$(base64 --wrap 0 token)\", "
    [[ $pod != voter-* ]] || voters+=$node$'\n'
  done
  rm token
  data+="\"first-voters\": \"$(base64 --wrap 0 <<<"$voters")\""
  status=$(printf '{"metadata": {"name": "join"}, "data": {%s}}' "$data" |
    secrets '' --header 'Content-Type: application/json' --data-binary @-)
}

status=$(secrets /join)
[ "$status" != 404 ] || admit "$@"
if [[ $status != 20? ]]; then
  echo "Kubernetes answers $status for the secret 'join'" >&2
  exit 1
fi
# New keys would open no image.
[ -e kce/key-store ] || echo "this cluster has had keys: see the runbook restore" >&2
until [ -e kce/key-store ]; do sleep 5; done
touch admitted
