#!/usr/bin/env bash
# Usage: node.sh ADDRESS API_SERVER_ADDRESS
#
# Turns a guest into a Kubernetes node. It runs at every boot, and keeps its state in /var/lib.
set -euo pipefail
cd /var/lib/node
mount --make-rshared /
mount -t cgroup2 cgroup2 /sys/fs/cgroup
modprobe -a bridge veth nfsv4 iscsi_tcp sd_mod sg

mkdir -p iscsi /usr/local/sbin /etc/cni/net.d /var/log
mount --bind iscsi /etc/iscsi
echo "InitiatorName=iqn.2026-01.com.example:$HOSTNAME" >/etc/iscsi/initiatorname.iscsi
touch /etc/iscsi/iscsid.conf
iscsid
# The second node has iscsiadm where Talos has it.
[ "$HOSTNAME" != node2 ] || { cp -L /usr/sbin/iscsiadm /usr/local/sbin && rm -f /usr/{bin,sbin}/iscsiadm; }

# Pods leave the node under its address. One rule replaces kube-proxy.
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
END
iptables-nft -t nat -A POSTROUTING -s 10.244.0.0/24 -o eth0 -j MASQUERADE
iptables-nft -t nat -A PREROUTING -d 10.96.0.1 -p tcp -j DNAT --to-destination "$2:6443"

export GOGC=400
containerd --config containerd.toml >containerd.log 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done
# The kubelet exits while containerd is still starting, and expects its service manager to restart it.
while :; do ./kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip "$1" || sleep 1; done >kubelet.log 2>&1 &
