# The driver's image in your registry, with its tag. `make dist-csi` builds it.
image: ""
imagePullSecrets: []

# The Secret whose entry client.toml is a key with the right to provision.
keySecret: ashlar-key

# Floating addresses for block volumes, as IP or IP:PORT.
portals: []
# Floating addresses for shared volumes, as HOST or HOST:PORT.
nfsServers: []
# The addresses or networks from which the nodes connect to nfsServers.
nfsClients: []

# Each installation in one Kubernetes cluster needs its own driver name. Never change it while volumes exist.
driverName: csi.ashlarfs.github.io

# Block classes are created if you set portals, and shared classes if you set nfsServers. Set a class to null to omit it.
# A class can also have default (true or false), reclaimPolicy (Delete or Retain) and mountOptions.
storageClasses:
  ashlar-block:
    parameters:
      kind: block
      pool: kubernetes
  ashlar-shared:
    parameters:
      kind: shared
      volume: kubernetes

# The VolumeSnapshotClass. It is created if the cluster has the snapshot API. An empty name turns snapshots off.
snapshotClass: ashlar

networkPolicy:
  # Pods in these namespaces cannot connect to NFS servers outside Kubernetes. The policy allows all other TCP, UDP and
  # SCTP traffic, so do not list a namespace that has its own egress policies.
  namespaces: []
  nfsPort: 2049

controller:
  replicas: 2
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []
  # The resources of each container.
  resources:
    requests: {cpu: 10m, memory: 64Mi}

node:
  kubeletDir: /var/lib/kubelet
  # The command that runs the host's iscsiadm, which must match the host's iscsid.
  iscsiadm: nsenter --target 1 --mount -- iscsiadm
  nodeSelector: {kubernetes.io/os: linux}
  tolerations:
    - operator: Exists
  resources:
    requests: {cpu: 10m, memory: 32Mi}

sidecars:
  provisioner: registry.k8s.io/sig-storage/csi-provisioner:v6.4.1
  attacher: registry.k8s.io/sig-storage/csi-attacher:v4.13.0
  resizer: registry.k8s.io/sig-storage/csi-resizer:v2.3.1
  snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.7.1
  registrar: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.18.0
