#!/usr/bin/env bash
# Runs a command beside a real Kubernetes of five nodes. Everything lives in namespaces of Linux,
# and ends with the command. Needs root.
#   cluster.sh EMPTY_FOLDER IMAGE.tar COMMAND...
# There is no kube-proxy, so only the API server and headless services can be reached.
set -euo pipefail
if [ $$ != 1 ]; then
  trap 'find /sys/fs/cgroup/*/k8s.io -depth -type d -delete 2>/dev/null || true' EXIT
  unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"
  exit
fi
export work=$1 image=$2 api=10.96.0.1 KUBECONFIG=$1/super-admin.conf KUBECACHEDIR=$1/cache
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
nodes=(1 2 3 4 5)

prepare_host() {
  local setting
  mount -t tmpfs tmpfs /run
  # A kubelet would change these for the whole machine, unless they seem right.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
    echo "${setting#*=}" >"/run/${setting//[\/=]/-}"
    mount --bind "/run/${setting//[\/=]/-}" "/proc/sys/${setting%=*}"
  done
  umount /sys/fs/cgroup/unified 2>/dev/null || true
  mount -o remount,bind,ro /sys/fs/cgroup/memory 2>/dev/null || true
  printf 'nameserver %s\n' $api >/run/resolv.conf
  mount --bind /run/resolv.conf /etc/resolv.conf
  printf '%s\n' 'link set lo up' 'link add nodes up type bridge' "address add $api/24 dev nodes" |
    ip -batch -
}

start_control_plane() {
  local part options=(--config kubeadm.yaml)
  cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $api, bindPort: 443}
nodeRegistration: {name: control, criSocket: "unix:///run/none"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
certificatesDir: $work/pki
encryptionAlgorithm: ECDSA-P256
kubernetesVersion: $(kubeadm version -o short | sed 's/[-+].*//')
END
  for part in ca apiserver apiserver-kubelet-client; do
    kubeadm init phase certs $part "${options[@]}"
  done
  kubeadm init phase kubeconfig super-admin "${options[@]}" --kubeconfig-dir "$work"
  openssl ecparam -name prime256v1 -genkey -noout -out pki/sa.key
  etcd --data-dir etcd --unsafe-no-fsync &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $api --secure-port 443 \
    --advertise-address $api --service-cluster-ip-range 10.96.0.0/28 --authorization-mode RBAC \
    --client-ca-file pki/ca.crt --tls-cert-file pki/apiserver.crt \
    --tls-private-key-file pki/apiserver.key --service-account-issuer https://kubernetes \
    --service-account-key-file pki/sa.key --service-account-signing-key-file pki/sa.key \
    --kubelet-client-certificate pki/apiserver-kubelet-client.crt \
    --kubelet-client-key pki/apiserver-kubelet-client.key \
    --kubelet-preferred-address-types InternalIP &
  timeout 300 sh -c 'until kubectl get --raw /readyz; do sleep 1; done'
  options=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
  kube-controller-manager "${options[@]}" --root-ca-file pki/ca.crt &
  kube-scheduler "${options[@]}" &
  # With the times of kubeadm's own installation.
  printf '. {\nbind %s\ncache 30\nkubernetes cluster.local {\nttl 30\nkubeconfig %s\n}\n}\n' \
    $api "$KUBECONFIG" >Corefile
  coredns &
}

# Each pod begins with a container that only sleeps.
make_pause_image() {
  mkdir pause
  gcc -static -xc - -o pause/pause <<<'int pause(void); int main(void) { return pause(); }'
  tar -C pause -cf pause/layer.tar pause
  cat >pause/config.json <<END
{"os": "linux", "architecture": "$(dpkg --print-architecture)", "config": {"Cmd": ["/pause"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <pause/layer.tar | cut -c-64)"]}}
END
  echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' \
    >pause/manifest.json
  tar -C pause -cf pause.tar manifest.json config.json layer.tar
}

# Runs in the node's own namespaces.
run_node() {
  local here=$work/node-$1
  hostname "node-$1"
  mkdir -p "$here"/{lib,log,cni}
  mount -t tmpfs --make-shared tmpfs /run
  mount --bind --make-shared "$here/lib" /var/lib
  mount --bind "$here/log" /var/log
  cat >"$here/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
  "ipam": {"type": "host-local", "subnet": "10.98.$1.0/24"}}]}
END
  cat >"$here/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$here/cni"}
END
  cat >"$here/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $work/pki/ca.crt}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$api]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
localStorageCapacityIsolation: false
evictionHard: {nodefs.available: 0%}
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
failSwapOn: false
oomScoreAdj: 0
END
  # Without the memory controller, containers stay within the limits of the caller.
  # shellcheck disable=SC2016
  unshare --mount --propagation unchanged sh -c \
    'umount /sys/fs/cgroup/memory; exec containerd --config "$0"' "$here/containerd.toml" &
  timeout 120 sh -c 'until ctr version; do sleep 1; done'
  for archive in "$work/pause.tar" "$image"; do ctr -n k8s.io images import "$archive"; done
  exec kubelet --config "$here/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.96.0.10$1" \
    --housekeeping-interval 60s --node-labels "topology.kubernetes.io/zone=zone-$(($1 % 3))"
}

start_node() {
  local other
  ip netns add "node-$1"
  ip link add "node-$1" master nodes up type veth peer eth0 netns "node-$1"
  ip route add "10.98.$1.0/24" via "10.96.0.10$1"
  {
    printf '%s\n' 'link set lo up' 'link set eth0 up' "address add 10.96.0.10$1/24 dev eth0"
    for other in "${nodes[@]}"; do
      [ "$other" = "$1" ] || echo "route add 10.98.$other.0/24 via 10.96.0.10$other"
    done
  } | ip -n "node-$1" -batch -
  nsenter --net="/run/netns/node-$1" unshare --mount --uts bash -ec "run_node $1" &
}

# Every node can mount each volume, as with network disks.
describe_volumes() {
  local number
  cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
END
  for number in {1..20}; do
    mkdir -p "volumes/$number"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk-$number}
spec:
  storageClassName: disks
  capacity: {storage: 500Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $work/volumes/$number}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}
END
  done
}

pushd "$work" >/dev/null
prepare_host
export -f run_node
GOMAXPROCS=1 start_control_plane >control.log 2>&1
make_pause_image
for node in "${nodes[@]}"; do GOMAXPROCS=1 start_node "$node" >"node-$node.log" 2>&1; done
describe_volumes | kubectl create --filename - >/dev/null
for node in "${nodes[@]}"; do
  for state in create condition=Ready; do
    kubectl wait --for=$state --timeout=10m "node/node-$node" >/dev/null
  done
done
echo "kubernetes: five nodes are ready after $SECONDS s"
popd >/dev/null
"${@:3}"
