//go:build integration

package guests

import "testing"

func TestSystemdRestartsTheServerOfAnAttachedImage(t *testing.T) {
	c := firstNode(t)
	c.Ashlar("image", "create", "vm", "--size", "16MiB")
	g := Boot(t, "n2", Options{MemoryMiB: 1024, Units: c.installed()})
	const socket = "/run/ashlar-nbd/default/vm.sock"
	unit := g.Run("env -i /usr/bin/ashlar image attach vm --user 107 -json | grep -o 'ashlar-attach-.*service'")
	g.Run("stat -c %%u:%%a %s | grep -x 107:600", socket)
	g.Run("systemctl show -P Before %s | grep libvirt-guests", unit)
	pid := func() string { return g.Run("systemctl show -P MainPID %s", unit) }

	killed := pid()
	g.Run("systemctl kill -s KILL %s", unit)
	c.Eventually("systemd has restarted the server", func() bool { now := pid(); return now != killed && now != "0" })
	restarted := pid()
	if g.Run("ashlar image reattach"); pid() == restarted {
		t.Error("reattach has not restarted the server")
	}

	g.Run("systemctl stop %s && ashlar image attachments | grep stopped", unit)
	g.Run("ashlar image attach vm --user 107 && systemctl is-active %s", unit)
	g.Run("ashlar image attach vm --read-only && systemctl is-active %s", unit)
	g.Run("systemctl stop %s && ashlar image detach vm && ashlar image attach vm", unit)
	g.Run("ashlar image detach vm && ! systemctl is-active %s && ! test -e %s", unit, socket)
}
