//go:build integration

package guests

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSystemdRestartsTheServerOfAnAttachedImage(t *testing.T) {
	c := firstNode(t)
	c.Ashlar("image", "create", "vm", "--size", "16MiB")
	root := c.installed()
	c.Check(os.Remove(filepath.Join(root, "etc/fstab")))
	g := Boot(t, "n2", Options{MemoryMiB: 1024, Units: root})
	const socket = "/run/ashlar-nbd/default/vm.sock"
	unit := g.Run("env -i /usr/bin/ashlar image attach vm --user 107 -json | grep -o 'ashlar-attach-.*service'")
	g.Run("stat -c %%u:%%a %s | grep -x 107:600", socket)
	g.Run("systemctl show -P Before %s | grep libvirt-guests", unit)
	t.Log("attached as", unit)

	g.Run("systemctl kill -s KILL %s", unit)
	g.Until(slow, "test $(systemctl show -P NRestarts %s) = 1", unit)
	g.Run("old=$(systemctl show -P MainPID %[1]s) && ashlar image reattach && test $(systemctl show -P MainPID %[1]s) != $old", unit)
	t.Log("restarted by systemd and by reattach")

	// Other options replace the unit. A unit that was stopped by hand no longer exists.
	g.Run("ashlar image attach vm --read-only && systemctl stop %s", unit)
	g.Run("ashlar image detach vm | grep ^detached && ! test -e %s", socket)
}
