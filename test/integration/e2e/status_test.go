//go:build integration

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/node/faults"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// statusMax is the target for the response time of a command under any fault.
const statusMax = 15 * time.Second

// told runs an ashlar command and returns what it printed and its exit status.
func (c *cluster) told(args ...string) (string, int) {
	c.T.Helper()
	began := time.Now()
	out, err := c.Try(args...)
	harness.WarnIfSlow(c.T, "ashlar "+strings.Join(args, " "), time.Since(began), statusMax)
	code, err := harness.ExitStatus(err)
	c.Check(err)
	return out, code
}

// anyStatus is for says: the exit status does not matter.
const anyStatus = -1

// says waits until status ends with a status and says all of this.
func (c *cluster) says(code int, wants ...string) {
	c.T.Helper()
	missing, last := "", ""
	got := -1
	defer func() {
		if c.T.Failed() {
			c.T.Logf("exit status %d, want %d; %q is missing; the last status was\n%s", got, code, missing, last)
		}
	}()
	c.Eventually("status says "+strings.Join(wants, "; "), func() bool {
		last, got = c.told("status")
		missing = ""
		for _, w := range wants {
			if !strings.Contains(last, w) {
				missing = w
				return false
			}
		}
		return code == anyStatus || got == code
	})
}

// why waits until ashlar why says this.
func (c *cluster) why(want string, args ...string) {
	c.T.Helper()
	last := ""
	defer func() {
		if c.T.Failed() {
			c.T.Logf("why %s said\n%s", strings.Join(args, " "), last)
		}
	}()
	c.Eventually("why "+strings.Join(args, " ")+" says "+want, func() bool {
		out, code := c.told(append([]string{"why"}, args...)...)
		last = out
		return code == 0 && strings.Contains(out, want)
	})
}

// well waits until there is nothing to say, in words and as data.
func (c *cluster) well() {
	c.T.Helper()
	c.AwaitRedundancy()
	c.Eventually("nothing is wrong", func() bool {
		out, code := c.told("status", "-json")
		var st wire.Status
		if err := json.Unmarshal([]byte(out), &st); err != nil {
			c.T.Fatalf("%v in\n%s", err, out)
		}
		ok := code == 0 && st.Health == "ok" && st.Redundant && len(st.Problems) == 0
		for _, n := range st.Nodes {
			ok = ok && n.State == "up"
		}
		for _, d := range st.Disks {
			ok = ok && d.State == "ok" && d.Age >= 0
		}
		for _, m := range st.Masters {
			ok = ok && m.Alive
		}
		return ok
	})
}

// diskOf is the number of a node's disk.
func (c *cluster) diskOf(node string) string {
	c.T.Helper()
	id := ""
	c.Eventually("there is a status", func() bool {
		st, _ := c.status()
		for _, d := range st.Disks {
			if d.Node == node {
				b, err := json.Marshal(d.ID)
				id = string(b)
				return err == nil
			}
		}
		return false
	})
	return id
}

// holder is the node that does not lead and holds the most data, with its
// disk: what a disk held is elsewhere after it failed, was full or drained.
func (c *cluster) holder() (node, disk, path string) {
	c.T.Helper()
	leader, most := c.Leader(), 0
	c.Eventually("somebody holds data", func() bool {
		st, _ := c.status()
		for _, d := range st.Disks {
			if d.Node != leader && d.Groups > most {
				node, disk, path, most = d.Node, fmt.Sprint(d.ID), d.Path, d.Groups
			}
		}
		return most >= 8
	})
	return node, disk, path
}

// startFaulty starts a cluster whose disks obey what fault sets: the lines of
// docs/internals/testing.md.
func startFaulty(t *testing.T) (c *cluster, fault func(lines ...string)) {
	t.Helper()
	rules := filepath.Join(t.TempDir(), "faults")
	fault = func(lines ...string) {
		t.Helper()
		if err := os.WriteFile(rules, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	fault()
	c = prepare(t)
	c.Env = append(c.Env, faults.Env+"="+rules)
	c.run("--replicas", "2")
	c.well()
	return c, fault
}

// write makes a file in the mount.
func (c *cluster) write(name string) {
	c.T.Helper()
	if err := os.WriteFile(filepath.Join(c.mnt, name), bytes.Repeat([]byte(name), 64<<10/len(name)), 0o644); err != nil {
		c.T.Fatal(err)
	}
}

// Administrators act on what status says, so under each fault it names what is wrong and
// what to do, and never calls well what is not heard of.
func TestStatusTellsTheTruth(t *testing.T) {
	t.Parallel()
	c, fault := startFaulty(t)
	w := c.watch()
	c.write("file")
	c.why("all 2 replicas are in sync", filepath.Join(c.mnt, "file"))
	c.why("all 2 replicas are in sync", "main:/file")

	victim := other(c.Leader(), 0)
	disk := c.diskOf(victim)
	step(t, "a node is paused", func() {
		c.Dev("pause", victim)
		c.says(5, "health: at risk", "node "+victim+" has been down for", "have one replica left", "re-replication of its data starts in", "for details: ashlar why node "+victim)
		c.why("has been down for", "node", victim)
		w.see(wire.ProblemNodeDown, "node/"+victim)
		c.Dev("resume", victim)
		w.well()
	})
	step(t, "a node is killed", func() {
		c.Dev("kill", victim)
		c.says(5, "health: at risk", "node "+victim+" has been down for", "master "+victim+" does not respond", "2 of 3 masters are up")
		c.why("the masters would lose their quorum: 1 of 3 would be left", "--if-lost", other(c.Leader(), 1))
		c.why("the replica is replaced in", "disk", disk)
		w.see(wire.ProblemNodeDown, "node/"+victim)
		c.Dev("start", victim)
		w.well()
	})
	step(t, "the leader is killed", func() {
		leader := c.Leader()
		c.Dev("kill", leader)
		c.says(5, "health: at risk", "node "+leader+" has been down for", "have one replica left")
		w.see(wire.ProblemNodeDown, "node/"+leader)
		c.Dev("start", leader)
		w.well()
	})
	step(t, "the leader's own disk does not answer", func() {
		leader := c.Leader()
		fault("disk " + filepath.Join(c.Dir, leader, "data") + " any stall 10m") // or until the rule is lifted
		c.Eventually("changes are made under another", func() bool {
			c.put(filepath.Join(c.mnt, "synced"), letter('s', 4096))
			return c.Leader() != leader
		})
		c.says(5, "master "+leader+" responds, but does not store new metadata changes", "2 of 3 masters are up")
		w.see(wire.ProblemMasterStuck, "master_stuck/"+leader)
		fault()
		w.well()
	})
	step(t, "a majority of masters is gone", func() {
		leader := c.Leader()
		a, b := other(leader, 0), other(leader, 1)
		c.Dev("kill", a)
		c.Dev("kill", b)
		c.says(4, "health: unknown", "1 of 3 masters respond, 2 are needed", "start ")
		w.see(wire.ProblemNoLeader, "no_leader")
		c.Dev("start", a)
		c.Dev("start", b)
		w.well()
	})
	step(t, "a disk is full", func() {
		victim, disk, path := c.holder()
		fault("disk " + path + " free 1MiB") // the reserve is left, which its own records need
		c.says(0, "health: degraded", "disk "+disk+" ("+path+" on "+victim+") is full", "ashlar why disk "+disk)
		c.why("it is in service, but has no free space", "disk", disk)
		w.see(wire.ProblemDiskFull, "disk_full/"+disk)
		fault()
		w.well()
	})
}
