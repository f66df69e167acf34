//go:build integration

package operations

import (
	"os"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// On a disk of 300 MiB, the trash gives way at once. On one of 3 GiB, it keeps files until the disk fills.
func TestWritingAndDeletingFiveTimesAPoolNeverRunsOutOfSpace(t *testing.T) {
	t.Parallel()
	size, fileMiB := "300M", 8
	if os.Getenv("ASHLAR_TRASH_LONG") != "" {
		size, fileMiB = "3G", 64
	}
	c := newCluster(t, layout{nodes: 1, sizes: []string{size}, prepare: smallReserve})
	client := c.addClient("c", "10.0.0.9/24")
	client.Sh(`head -c %dM /dev/urandom >/run/data; cd %s
		for i in $(seq %d); do dd if=/run/data of=$i bs=1M conv=fsync status=none; rm $i; done`, fileMiB, mountDir, 5*df(t, client, "size")/fileMiB+1)
	if events := c.n(1).Sh("ashlar events --kind trash"); !strings.Contains(events, "pool default is short of space") {
		t.Errorf("the trash has not given way:\n%s", events)
	}
}

// These scripts run before a backup of the metadata, after the backup, and after its restore.
const (
	fillTrash = `cd ` + harness.SharedDir + `; head -c 300000 /dev/urandom >old; head -c 200000 /dev/urandom >new; touch -d 2020-01-01 old; touch empty
		ashlar volume create bin; ashlar volume create gone
		for f in bin:/plain bin:/source bin:/restored bin:/changed bin:/purged bin:/later gone:/file; do ashlar fs cp -a old $f; done
		ashlar fs cp empty bin:/empty; ashlar fs snapshot bin:/source bin:/clone
		ashlar image import old disk --format raw; ashlar image export disk disk.before; ashlar image snapshot create disk@s
		ashlar volume create kept; ashlar fs cp old kept:/file; ashlar snapshot create kept@s; ashlar fs rm kept:/file
		ashlar fs rm bin:/plain bin:/source bin:/clone bin:/empty bin:/restored bin:/changed bin:/purged
		ashlar image delete disk --force; ashlar volume delete gone --force`
	useTrash = `cd ` + harness.SharedDir + `
		ashlar trash restore bin:/restored; ashlar trash restore bin:/changed; ashlar fs cp new bin:/changed
		ashlar trash empty bin:/purged --force; ashlar fs rm bin:/later`
	checkTrash = `set -x; cd ` + harness.SharedDir + `; ashlar trash list; ashlar metadata changes
		same() { ashlar fs cat $1 >got; cmp got $2; }
		ashlar trash restore bin; ashlar trash restore kept; ashlar trash restore --volume gone; ashlar trash restore --image disk
		for f in bin:/plain bin:/source bin:/clone bin:/restored bin:/later kept:/file kept:/.snapshots/s/file gone:/file; do same $f old; done
		same bin:/empty empty; same bin:/lost+found/restore-2/files/changed new
		for f in changed purged; do if ashlar fs stat bin:/$f; then exit 1; fi; done
		for i in disk disk@s; do ashlar image export $i $i.after; cmp disk.before $i.after; done`
)
