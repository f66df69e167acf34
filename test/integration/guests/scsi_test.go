//go:build integration

package guests

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// inMemory is a directory of one target with two ports, for everybody.
type inMemory struct{ target *scsi.Target }

const firstPort = 3261

func (inMemory) portals() (out []iscsi.Portal) {
	for i := range uint16(2) {
		out = append(out, iscsi.Portal{Addr: net.JoinHostPort(Host, fmt.Sprint(firstPort+i)), Group: i + 1})
	}
	return out
}

func (d inMemory) Discover(context.Context, *iscsi.Initiator) ([]iscsi.Listed, error) {
	return []iscsi.Listed{{Name: targetName, Portals: d.portals()}}, nil
}

func (inMemory) DiscoveryAccounts(context.Context) ([]iscsi.Account, *iscsi.Account, error) {
	return nil, nil, nil
}

func (d inMemory) Access(_ context.Context, _ string, who *iscsi.Initiator) (*iscsi.Access, error) {
	return &iscsi.Access{Group: who.To.Port() - firstPort + 1, Open: d.target.Open}, nil
}

// serveMemory serves LUN 1 through both ports, each in a group of its own.
func serveMemory(t *testing.T) {
	t.Helper()
	u, err := scsi.NewUnit(t.Context(), scsi.Config{ID: 0xa51, Serial: "guests", Thin: true}, scsitest.New(64<<20, 512))
	if err != nil {
		t.Fatal(err)
	}
	d := inMemory{scsi.NewTarget(targetName)}
	d.target.SetGroups([]scsi.PortGroup{{ID: 1, Ports: []uint16{1}}, {ID: 2, Ports: []uint16{2}}})
	u.SetActive(1)
	if err := d.target.AddUnit(1, u); err != nil {
		t.Fatal(err)
	}
	s := iscsi.NewServer(d, iscsi.Options{Log: slog.New(slog.DiscardHandler)})
	ended := make(chan error, 2)
	for _, p := range d.portals() {
		l, err := net.Listen("tcp", p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		go func() { ended <- s.Serve(context.Background(), l) }()
	}
	t.Cleanup(func() { s.Close(); <-ended; <-ended })
}

// TestLinuxSpeaksSCSI has Linux use a logical unit in memory through two ports.
func TestLinuxSpeaksSCSI(t *testing.T) {
	serveMemory(t)
	g := Boot(t, "scsi", Options{})
	initiate(g, "")
	g.Run("iscsiadm -m discovery -t sendtargets -p %s:%d", Host, firstPort)
	speakSCSI(t, g, fmt.Sprintf("%s:%d", Host, firstPort), fmt.Sprintf("%s:%d", Host, firstPort+1))
}

// TestLinuxSpeaksSCSIToTwoGateways does the same with an image behind two gateways.
func TestLinuxSpeaksSCSIToTwoGateways(t *testing.T) {
	if !long {
		t.Skip("make test-long STAGE=guests-long runs this test")
	}
	c := newCluster(t, 2)
	c.target(targetName, 64*mib, "default/disk")
	g := Boot(t, "scsi", Options{})
	initiate(g, chap())
	a, b := c.gateways[0], c.gateways[1]
	if a != c.owner("default/disk") {
		a, b = b, a
	}
	g.Run("iscsiadm -m discovery -t sendtargets -p %s", a.portal)
	speakSCSI(t, g, a.portal, b.portal)
}

// speakSCSI logs in to two portals and has sg3-utils use LUN 1 through both, $a and
// $b. Exit statuses of sg3-utils: 14 miscompare, 24 reservation conflict.
func speakSCSI(t *testing.T, g *Guest, portals ...string) {
	t.Helper()
	g.Run("modprobe -a dm_multipath dm_service_time scsi_dh_alua")
	g.Start("iscsiadm -m node --login").Wait(slow)
	var env strings.Builder
	for i, name := range []string{"a", "b"} {
		disk := g.Until(slow, "readlink -e /dev/disk/by-path/ip-%s-iscsi-%s-lun-1", portals[i], targetName)
		env.WriteString(name + "=" + disk + "; ")
	}
	for _, c := range []struct {
		status  int
		command string
	}{
		{0, `test "$(/lib/udev/scsi_id -g -u $a)" = "$(/lib/udev/scsi_id -g -u $b)"`},
		{0, `sg_inq $a`},
		{0, `for p in sv sn di ei tpc bl bdc lbpv; do sg_vpd -p $p $a || exit; done`},
		{0, `sg_luns $a && sg_readcap -l $a && sg_turs $a && sg_sync $a && sg_modes -a $a && sg_logs -a $a`},
		{0, `sg_opcodes $a | grep -q 'Compare and write' && sg_opcodes -t $a`},
		{0, `sg_rtpg -d $a && test "$(sg_rtpg $a)" = "$(sg_rtpg $b)"`},
		{0, `dd if=/dev/zero of=/tmp/zero bs=512 count=1; dd if=/dev/urandom of=/tmp/new bs=512 count=1
cat /tmp/zero /tmp/new >/tmp/there; cat /tmp/new /tmp/zero >/tmp/back; sg_compare_and_write -i /tmp/there -x 1024 -n 1 -l 8 $a`},
		{14, `sg_compare_and_write -i /tmp/there -x 1024 -n 1 -l 8 $b`},
		{0, `dd if=$b bs=512 skip=8 count=1 iflag=direct | cmp - /tmp/new`},
		{0, `sg_compare_and_write -i /tmp/back -x 1024 -n 1 -l 8 $b`},
		{0, `sg_write_same -S -i /tmp/new -l 64 -n 8 $a && sg_verify -l 64 -c 8 $a`},
		{0, `sg_get_lba_status -l 64 $a | grep mapped && sg_unmap -f -l 64 -n 8 $a && sg_get_lba_status -l 64 $a | grep deallocated`},
		{0, `sg_xcopy if=$a of=$b skip=8 seek=800 count=8 bs=512 && sg_copy_results -p $a`},

		{0, `sg_persist -n -i -c $a && sg_persist -n -o -G -S 0xa $a && sg_persist -n -o -G -S 0xb $b`},
		{0, `test $(sg_persist -n -i -k $a | grep -cE '0x[ab]$') = 2 && sg_persist -n -i -s $a`},
		{0, `sg_persist -n -o -R -K 0xa -T 5 $a && sg_persist -n -i -r $b && dd if=/tmp/zero of=$b bs=512 seek=100 oflag=direct`},
		{0, `sg_persist -n -o -L -K 0xa -T 5 $a && sg_persist -n -o -R -K 0xa -T 3 $a; sg_turs $b || true`},
		{24, `sg_persist -n -o -R -K 0xb -T 3 $b`},
		{1, `dd if=/tmp/zero of=$b bs=512 seek=100 oflag=direct`},
		{0, `sg_persist -n -o -P -K 0xb -S 0xa -T 3 $b && dd if=/tmp/zero of=$b bs=512 seek=100 oflag=direct`},
		{0, `sg_turs $a; sg_persist -n -o -C -K 0xb $b && sg_persist -n -i -k $a | grep 'NO registered'`},
		{0, `sg_reset -d -N $a`},

		{0, `blkdiscard $a && blkdiscard -z $a && mkfs.ext4 -q -F $a && e2fsck -fn $b`},
		{0, `printf 'defaults {\n user_friendly_names no\n find_multipaths no\n}\n' >/etc/multipath.conf; multipathd; multipath -v2; multipath -ll`},
		{0, `test "$(multipath -ll | grep -o 'prio=[0-9]*' | sort | tr '\n' ' ')" = 'prio=10 prio=50 '`},
	} {
		status, out := g.Start("%s%s", env.String(), c.command).Status(slow)
		if status != c.status {
			t.Errorf("%s\nended with %d, want %d:\n%s", c.command, status, c.status, out)
		} else {
			t.Logf("%s\n%s", c.command, out)
		}
	}
	g.Run("multipath -F; killall multipathd; iscsiadm -m node --logout")
}
