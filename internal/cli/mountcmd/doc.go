// Package mountcmd implements `ashlar mount`, the helpers that mount(8) and umount(8) call, and `ashlar csi`
// for Kubernetes. It needs Linux.
package mountcmd
