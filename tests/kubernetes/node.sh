#!/bin/bash
# Makes the throwaway machine a Kubernetes node, whose own store is kubeadm's static pod with our image. It changes the host
# name, mounts and /etc, so it refuses to run anywhere else. The node has no default route. Three more nodes come from worker.sh.
# The variable TAG has the image's tag.
set -euo pipefail
grep -qzx container=quorate /proc/1/environ || { echo "node: this is not a throwaway machine" >&2; exit 2; }
work=/var/lib/containers address=10.88.0.1 pods=10.88.0.0/16 services=10.96.0.0/24 pki=/etc/kubernetes/pki
VOLUMES=250
mkdir -p $work/{logs,pod-logs} /var/log/pods /run/node/cni

start() { setsid "$@" >"$work/logs/$1.log" 2>&1 </dev/null & }
await() {
    for _ in $(seq 300); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 1
    done
    "$@"
}
# cover FILE: shows the standard input in place of a file.
cover() { cat >"/run/node/${1##*/}" && mount --bind "/run/node/${1##*/}" "$1"; }

hostname node
printf '127.0.0.1 localhost\n%s node\n' $address | cover /etc/hosts
echo "nameserver $address" | cover /etc/resolv.conf
ip link add cni0 up type bridge
ip address add $address/16 dev cni0
ip route add $services dev cni0
# The kubelet demands these settings, and the host's must stay as they are.
echo 1 | cover /proc/sys/vm/overcommit_memory
echo 10 | cover /proc/sys/kernel/panic
echo 1 | cover /proc/sys/kernel/panic_on_oops
mkfifo /dev/kmsg
start sleep infinity 3<>/dev/kmsg
mount --bind $work/pod-logs /var/log/pods
mount --make-rshared /

cat >/run/node/cni/pods.conflist <<JSON
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "$pods", "gateway": "$address", "routes": [{"dst": "$services"}]}}]}
JSON
cat >/run/node/containerd.toml <<TOML
version = 2
root = "$work/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_cgroup = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/run/node/cni"}
TOML
start containerd --config /run/node/containerd.toml
await ctr version
tests/kubernetes/import.sh

cat >/run/node/kubeadm.yaml <<YAML
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $address}
nodeRegistration: {name: node, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version --output short)
encryptionAlgorithm: ECDSA-P256
networking: {serviceSubnet: $services}
etcd:
  local:
    dataDir: $work/etcd
    imageRepository: localhost/quorate
    imageTag: $TAG
    extraArgs: [{name: quorate-reclaim, value: 5m}]
YAML
for phase in certs/all kubeconfig/all etcd/local; do
    kubeadm init phase "${phase%/*}" "${phase#*/}" --config /run/node/kubeadm.yaml >>$work/logs/kubeadm.log 2>&1
done
cat >/run/node/kubelet.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
staticPodPath: /etc/kubernetes/manifests
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
failSwapOn: false
clusterDNS: [$address]
clusterDomain: cluster.local
resolvConf: ""
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%, imagefs.available: 0%}
authentication: {x509: {clientCAFile: $pki/ca.crt}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
YAML
kubelet=(--kubeconfig "$KUBECONFIG" --config /run/node/kubelet.yaml --node-ip "$address" --housekeeping-interval 1m)
add_node() {
    setsid unshare --mount --uts --pid --kill-child tests/kubernetes/worker.sh "$@" "${kubelet[@]}" >"$work/logs/node$1.log" 2>&1 </dev/null &
    echo $! >"$work/node$1.pid"
}
add_node 2
add_node 3
add_node 4 --register-with-taints doomed:NoSchedule
start kubelet --root-dir $work/kubelet "${kubelet[@]}"
await curl --fail --max-time 5 http://127.0.0.1:2381/readyz

start kube-apiserver --advertise-address $address --service-cluster-ip-range $services --client-ca-file $pki/ca.crt \
    --authorization-mode RBAC --etcd-servers https://127.0.0.1:2379 --etcd-cafile $pki/etcd/ca.crt \
    --etcd-certfile $pki/apiserver-etcd-client.crt --etcd-keyfile $pki/apiserver-etcd-client.key \
    --tls-cert-file $pki/apiserver.crt --tls-private-key-file $pki/apiserver.key \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file $pki/sa.pub \
    --service-account-signing-key-file $pki/sa.key --kubelet-preferred-address-types InternalIP \
    --kubelet-client-certificate $pki/apiserver-kubelet-client.crt --kubelet-client-key $pki/apiserver-kubelet-client.key
await kubectl get --raw /readyz
start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file $pki/ca.crt \
    --service-account-private-key-file $pki/sa.key
start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr $pods --masquerade-all --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
printf 'cluster.local in-addr.arpa {\nbind %s\nkubernetes {\nkubeconfig %s\n}\n}\n' $address "$KUBECONFIG" >/run/node/Corefile
start coredns -conf /run/node/Corefile
# The drills poll through this, which costs far less than starting kubectl.
start kubectl proxy --port 8001
await curl --fail http://127.0.0.1:8001/readyz
# The firewall must see the traffic between the pods of the bridge.
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
start python3 tests/kubernetes/firewall.py

{
    cat <<YAML
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
YAML
    for n in $(seq $VOLUMES); do
        mkdir -p "$work/volumes/v$n"
        cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: v$n}
spec:
  storageClassName: local
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $work/volumes/v$n}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
YAML
    done
} | kubectl create --validate=false --filename - >/dev/null
await kubectl wait node/node{,2,3,4} --for condition=Ready --timeout 1s
echo "node: ready after $SECONDS s"
