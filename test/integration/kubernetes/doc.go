// Package kubernetes tests the CSI driver's Helm chart and container image with a real etcd, API
// server, controller manager, provisioner, resizer and snapshotter. All of them listen on loopback in
// a private network namespace.
//
// There is no kubelet and no attacher. The test runs the chart's containers in a chroot, and calls the
// driver to attach volumes. It needs root and `scripts/deps.sh kubernetes`.
package kubernetes
