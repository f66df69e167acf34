//go:build integration

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// rotMax is how many chunks rot: fewer than what makes a disk be drained.
const rotMax = 5

// rot flips a bit in the last block of some chunks on a node's disk: of as
// many as most, if so many are there.
func (c *cluster) rot(node string, most int) (flipped int) {
	c.T.Helper()
	err := filepath.WalkDir(filepath.Join(c.Dir, node, "disk", "chunks"), func(p string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.OpenFile(p, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil || info.Size() < 16<<10 || flipped == most {
			return err
		}
		var b [1]byte
		at := info.Size() - 4096
		if _, err := f.ReadAt(b[:], at); err != nil {
			return err
		}
		b[0] ^= 1
		_, err = f.WriteAt(b[:], at)
		flipped++
		return err
	})
	if err != nil || flipped == 0 {
		c.T.Fatalf("%d bits flipped on %s: %v", flipped, node, err)
	}
	return flipped
}

func TestStatusTellsTheTruthOfDisksAndPools(t *testing.T) {
	t.Parallel()
	c, fault := startFaulty(t)
	w := c.watch()
	for _, f := range []string{"readonly", "any error"} {
		step(t, "a disk fails: "+f, func() {
			victim, disk, path := c.holder()
			fault("disk " + path + " " + f)
			for i := range 32 { // so that it is noticed: in several groups
				c.write(fmt.Sprint("other", i))
			}
			// Its copies are made elsewhere at once, so for how long one is left is
			// nobody's promise.
			c.says(anyStatus, "disk "+disk+" ("+path+" on "+victim+") failed: ", "ashlar disk remove "+disk)
			c.why("is failed: it is no longer used", "disk", disk)
			w.see(wire.ProblemDiskFailed, "disk/"+disk)
			fault()
			c.Dev("kill", victim)
			c.Dev("start", victim)
			w.well()
		})
	}
	step(t, "a disk does not answer", func() {
		victim, disk, path := c.holder()
		fault("disk " + path + " any stall 10m") // or until the rule is lifted
		c.says(anyStatus, "disk "+disk+" ("+path+" on "+victim+") stalled: ", "the disk returns to service when it responds again")
		c.why("does not respond, and returns to service when it does", "disk", disk)
		w.see(wire.ProblemDiskStalled, "disk/"+disk)
		fault()
		w.well()
	})
	step(t, "writes take two copies, and there is one", func() {
		victim, disk, _ := c.holder()
		c.Ashlar("pool", "set", "default", "--write-min", "2")
		c.Dev("kill", victim)
		c.says(5, "health: unavailable", "accept no writes: they have fewer replicas than their pool's write-min", " read-only", "--write-min 1")
		c.why("fewer than write-min 2: reads work, but writes wait", "disk", disk)
		w.see(wire.ProblemGroupsReadOnly, "node/"+victim)
		c.Dev("start", victim)
		w.well()
		c.Ashlar("pool", "set", "default", "--replicas", "2", "--write-min", "1", "--force")
	})
	step(t, "repair is paused while a node returns", func() {
		victim, _, _ := c.holder()
		// New files avoid the groups of a node that is down, so these are made first. Each lands in a
		// random group, and the node must miss a write to one of them.
		source, missed := filepath.Join(t.TempDir(), "source"), make([]string, 32)
		c.Check(os.WriteFile(source, bytes.Repeat([]byte("data"), 16<<10), 0o644))
		for i := range missed {
			missed[i] = fmt.Sprint("missed", i)
			c.Ashlar("fs", "cp", source, "main:/"+missed[i])
		}
		c.Ashlar("repair", "pause", "default")
		c.Dev("kill", victim)
		c.says(5, "its data is not re-replicated, because repair of pool default is paused", "node "+victim+" has been down")
		for _, name := range missed {
			f, err := os.OpenFile(filepath.Join(c.mnt, name), os.O_WRONLY, 0)
			c.Check(err)
			_, err = f.WriteString("changed")
			c.Check(errors.Join(err, f.Sync(), f.Close()))
		}
		c.Dev("start", victim)
		c.says(5, "repair of pool default is paused", "repair is paused; to continue it: ashlar repair resume")
		c.why("waiting (paused)", "node", victim)
		w.see(wire.ProblemRepairPaused, "repair_paused/default")
		c.Ashlar("repair", "resume", "default")
		w.well()
	})
	step(t, "bits rot", func() {
		victim, disk, _ := c.holder()
		c.write("rotten")
		c.rot(victim, rotMax)
		c.told("disk", "scrub", "--wait")
		c.Eventually("the damage is counted, and mended", func() bool {
			st, _ := c.status()
			for _, d := range st.Disks {
				if d.Node == victim {
					return d.Damaged > 0 && d.Repaired == d.Damaged
				}
			}
			return false
		})
		c.why("of them repaired", "disk", disk)
		c.well()
	})
	step(t, "a disk is drained", func() {
		victim, disk, path := c.holder()
		c.Ashlar("disk", "drain", disk)
		c.says(0, "disk "+disk+" ("+path+" on "+victim+") is drained and empty", "drained", "ashlar disk remove "+disk)
		w.see(wire.ProblemDiskDrained, "disk_drained/"+disk)
		c.Ashlar("disk", "undrain", disk)
		w.well()
	})
}
