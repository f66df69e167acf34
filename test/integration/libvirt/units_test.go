//go:build integration

package libvirt

import (
	"testing"
)

// guestsUnit stands in for a unit of Proxmox VE. Its guest needs the mount and an image, which it
// detaches when it stops.
const guestsUnit = `[Unit]
After=network.target remote-fs.target
[Service]
Type=oneshot
RemainAfterExit=yes
TimeoutSec=infinity
ExecStart=sh -ec 'cat /mnt/proxmox/state; ashlar image attach %N; echo started >>/var/%N'
ExecStop=sh -ec 'cat /mnt/proxmox/state; ashlar image reattach %N; ashlar image detach %N; echo stopped >>/var/%N'
[Install]
WantedBy=multi-user.target
`

// stuckNode keeps the start of a node from ending, as a locked drive does.
const stuckNode = "[Service]\nExecStartPre=sleep infinity\n"

func TestGuestsWaitForTheClusterButNotForTheirHostsNode(t *testing.T) {
	n1, n2, n3 := newCluster(t)
	units := []string{"pve-guests", "pve-ha-lrm"}
	install(t, n1.root, "ashlar-proxmox", "proxmox/mount-generator", "proxmox/mount.service")
	n1.write("/etc/fstab", "/etc/ashlar/client.toml:proxmox /mnt/proxmox ashlar _netdev,nofail,x-systemd.after=ashlar.service 0 0\n")
	n1.sh("ashlar volume create proxmox; mkdir /mnt/proxmox; mount /mnt/proxmox; echo saved >/mnt/proxmox/state; umount /mnt/proxmox")
	for _, unit := range units {
		n1.write("/etc/systemd/system/"+unit+".service", guestsUnit)
		n1.sh("ashlar image create %s --size 1MiB; systemctl enable %[1]s", unit)
	}
	n1.write("/etc/systemd/system/ashlar.service.d/stuck.conf", stuckNode)

	t.Log("boot long before the other nodes")
	for _, h := range []*host{n1, n2, n3} {
		h.cutPower()
	}
	n1.powerOn()
	n1.until("journalctl --boot --unit mnt-proxmox.mount | grep 'Failed to mount'")
	n2.powerOn()
	n3.powerOn()
	for _, unit := range units {
		n1.until("grep started /var/%s", unit)
	}

	t.Log("crash a server")
	server := n1.sh("ashlar image attach pve-guests -json | grep -o 'ashlar-attach-.*service'")
	n1.sh("systemctl kill --signal KILL %s", server)
	n1.until("test $(systemctl show -P NRestarts %s) = 1 && qemu-io -f raw -c 'write 0 4k' nbd+unix:///?socket=/run/ashlar-nbd/default/pve-guests.sock", server)
	n1.sh("systemctl show -P ActiveState ashlar | grep -x activating")

	t.Log("shut down")
	n1.shutDown()
	for _, unit := range units {
		if got := n1.read("/var/" + unit); got != "started\nstopped\n" {
			t.Errorf("%s has logged %q", unit, got)
		}
	}

	t.Log("an attachment without a guest stops before the node")
	server = n2.sh("ashlar image attach pve-guests -json | grep -o 'ashlar-attach-.*service'")
	n2.write("/etc/systemd/system/"+server+".d/slow.conf", "[Service]\nExecStop=sh -c 'sleep 3; systemctl is-active ashlar >/var/node'\n")
	n2.until("systemctl daemon-reload; systemctl is-active ashlar")
	n2.shutDown()
	if got := n2.read("/var/node"); got != "active\n" {
		t.Errorf("the node is %q while the server stops", got)
	}
}
