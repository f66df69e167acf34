//go:build integration

package guests

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/integration/address"
)

// An initiator with one path, and Debian's settings, gets no error while its portal goes from gateway to gateway.
func TestAnInitiatorFollowsAFloatingPortal(t *testing.T) {
	if !long {
		t.Skip("make test-long STAGE=guests-long runs this test")
	}
	heads := address.StartHeads(t, bridge)
	heads.Ashlar("image", "create", "default/disk", "--size", "64MiB")
	heads.Ashlar("target", "create", targetName, "--lun", "default/disk", "--allow", "ALL")
	g := Boot(t, "initiator", Options{})
	g.Run("ip address add %s dev eth0", heads.Client(g.number))
	initiate(g, "node.session.timeo.replacement_timeout = 120")
	portal := heads.Address.String() + ":3260"
	if got := strings.TrimSpace(g.Run("iscsiadm -m discovery -t sendtargets -p %s", portal)); got != portal+",32768 "+targetName {
		t.Fatalf("discovered %q", got)
	}
	g.Run("iscsiadm -m node --login")
	disk := g.Until(slow, "readlink -e /dev/disk/by-path/ip-%s-iscsi-%s-lun-1", portal, targetName)
	g.Run("mkfs.ext4 -q %[1]s && mount %[1]s /mnt", disk)
	io := g.verify("/mnt/fio")
	for _, m := range moves {
		mend := heads.Move(m.how)
		io.goesOn()
		mend()
	}
	t.Logf("I/O stood still for %v at most", io.end())
	g.Run("umount /mnt && e2fsck -fn %s && iscsiadm -m node --logout", disk)
}
