// Package kubernetes tests the CSI driver's Helm chart and container image with a real control plane and real
// sidecars, in a private network namespace. It needs root and `scripts/deps.sh kubernetes`.
//
// TestKubernetes has no kubelet and no attacher. It runs the chart's containers in a chroot, and calls the
// driver to attach volumes. TestKubelet runs them on two virtual machines with a kubelet and containerd.
package kubernetes
