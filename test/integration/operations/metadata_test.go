//go:build integration

package operations

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The commands are those of docs/operations/metadata-backup.md. The log archive is lost too.
func TestTheClusterIsRestoredAfterAllSystemDisksAreLost(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{sizes: []string{"5G", "5G", "5G"}}) // smaller disks have no space for a trash
	c.n(1).Sh("ashlar trash set main --keep off")
	c.n(1).Sh(fillTrash)
	client := c.addClient("c", "10.0.0.9/24")
	inMount := func(script string) string { return client.Sh("set -e; cd %s; %s", mountDir, script) }
	inMount(`head -c 300000 /dev/urandom >/root/data; mkdir dir; touch empty; ln -s dir/same link; truncate -s 1G sparse
		for f in dir/same appended shortened overwritten deleted; do cp /root/data $f; done; sync dir/same appended shortened overwritten deleted sparse`)
	c.n(1).Sh("mkdir %[1]s/kept; cp -p /etc/ashlar/client.toml /etc/ashlar/secret %[1]s/kept; ashlar metadata backup", harness.SharedDir)
	inMount(`echo more >>appended; truncate -s 1234 shortened; echo X | dd of=overwritten bs=1 seek=5 conv=notrunc; rm deleted
		head -c 70000000 /dev/urandom >dir/new; sync appended overwritten dir/new; sha256sum dir/same appended shortened overwritten >/root/sums
		sha256sum dir/new | sed 's,dir/,lost+found/restore-2/files/dir/,' >>/root/sums`)
	c.n(1).Sh(useTrash)
	c.n(1).Sh(`until ashlar status -json | grep -q '"layers_deleting": 0'; do sleep 0.1; done`)

	for _, m := range c.nodes {
		m.PowerOff()
	}
	for _, m := range c.nodes {
		m.Reinstall()
		c.install(m, "--join "+harness.SharedDir+"/kept/client.toml")
		m.Sh("rm -r %s/metadata-log", diskDir)
	}
	a := c.n(1).Admin()
	a.Problem(wire.ProblemMasterWaiting, "ashlar metadata restore")
	report := c.n(1).Sh("until ashlar metadata restore | grep -q '3 responded'; do sleep 0.1; done; ashlar metadata restore --accept-data-loss")
	if !strings.Contains(report, "is in the trash again") {
		t.Errorf("the restore does not warn of the trash:\n%s", report)
	}
	a.Follow(a.Problem(wire.ProblemCleanupHeld, "release-cleanup").Next)
	a.Healthy()

	changes := c.n(2).Sh("ashlar metadata changes")
	for _, want := range []string{
		`written +.* main:/appended`, `truncated .* main:/shortened`, `written +.* main:/overwritten`, `deleted .* main:/deleted`,
		`recovered .* main:/lost\+found/restore-2/files/dir/new`, `3 written, 1 truncated, 1 deleted, 0 snapshotted, 2 recovered`,
	} {
		if !regexp.MustCompile(want).MatchString(changes) {
			t.Errorf("the list of changes lacks %q:\n%s", want, changes)
		}
	}
	c.n(1).Sh(checkTrash)
	// The client's key still works.
	client.Sh("umount %s", mountDir)
	mount(client)
	inMount(`sha256sum -c /root/sums; cmp link /root/data; test -f empty; test $(wc -c <sparse) = 1073741824; test ! -s deleted; echo again >>appended; sync appended`)
}

// Only the liveness connections tell an empty master where the data disks are.
func TestAMasterWithoutDisksFindsTheBackupsWithoutProofsOfDeath(t *testing.T) {
	t.Parallel()
	noWitness := func(m *harness.Machine) { m.Sh(`printf '[timing]\nwitness = false\n' >>/etc/ashlar/ashlar.toml`) }
	c := &cluster{Site: harness.NewSite(t), layout: layout{prepare: noWitness}}
	master := c.addMachine()
	master.Sh("ashlar install --name n1 --masters n1=10.0.0.1:9500")
	noWitness(master)
	master.Serve()
	c.join(c.addMachine(), "--addr 10.0.0.2:9500")
	c.join(c.addMachine(), "--addr 10.0.0.3:9500")
	master.Sh(`until ashlar status -json | grep -q '"name": "n3"' && ashlar volume create main; do sleep 0.1; done`)
	c.addClient("c", "10.0.0.9/24").Sh("echo data >%[1]s/f; sync %[1]s/f; umount %[1]s", mountDir)
	master.Sh("ashlar metadata backup")

	master.Stop()
	master.Sh("rm -r /var/lib/ashlar/master")
	master.Serve()
	master.Admin().Problem(wire.ProblemMasterWaiting, "ashlar metadata restore")
	master.Sh("until ashlar metadata restore | grep -q '2 responded'; do sleep 0.1; done")
	if list := master.Sh("ashlar metadata list"); !strings.Contains(list, "n2") {
		t.Errorf("the list lacks the backup on n2:\n%s", list)
	}
	master.Sh("ashlar metadata restore --accept-data-loss; until ashlar fs cat main:/f | grep -x data; do sleep 0.1; done")
}
