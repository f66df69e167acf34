//go:build integration

package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// sources returns the trees that are copied: a thousand files before any failure, and more than ten
// thousand while nodes are killed. With -short they have about 400 and 4,000 files.
func sources(t *testing.T) (before, during string) {
	t.Helper()
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	during = filepath.Join(strings.TrimSpace(string(out)), "src")
	if testing.Short() {
		return filepath.Join(during, "net"), filepath.Join(during, "cmd")
	}
	return filepath.Join(during, "internal"), during
}

// same fails unless two trees are equal in every byte and attribute.
func (c *cluster) same(want, got string) {
	c.T.Helper()
	diff, err := differences(want, got)
	if err != nil {
		c.T.Error(err)
	}
	for _, d := range diff {
		c.T.Error(d)
	}
	if c.T.Failed() {
		c.T.FailNow()
	}
}

// TestFilesSurviveWhateverIsKilled is the promise in one test: every
// acknowledged write and file operation survives any single failure, and the
// death of all processes at once.
func TestFilesSurviveWhateverIsKilled(t *testing.T) {
	c := prepare(t)
	for _, n := range []string{"n1", "n2", "n3"} {
		c.AddMemoryDisk(n, 4<<30) // only processes die: what they wrote is there on any disk
	}
	c.run()
	before, during := sources(t)
	one, two := filepath.Join(c.mnt, "one"), filepath.Join(c.mnt, "two")

	same := func() {
		c.freshMount(func(dir string) {
			c.same(before, filepath.Join(dir, "one"))
			c.same(during, filepath.Join(dir, "two"))
		})
	}

	var files atomic.Int64
	step(t, "a source tree is copied in", func() {
		if err := copyTree(c.Ctx, before, one, &files); err != nil {
			t.Fatal(err)
		}
		t.Logf("%d files", files.Load())
	})

	step(t, "the leader's node and then another die during a second copy", func() {
		var second atomic.Int64
		done := make(chan error, 1)
		go func() { done <- copyTree(c.Ctx, during, two, &second) }()
		c.Eventually("a part is copied", func() bool { return second.Load() > files.Load()/2 })
		first := c.Leader()
		c.Dev("kill", first)
		t.Logf("killed %s, the leader, after %d files", first, second.Load())
		c.Eventually("another leads", func() bool { l := c.DevStatus().Leader; return l != "" && l != first })
		c.restart(first)
		c.AwaitRedundancy()
		other := other(first, mathrand.IntN(2))
		c.Dev("kill", other)
		t.Logf("killed %s after %d files", other, second.Load())
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		c.restart(other)
	})
	step(t, "redundancy comes back by itself", c.AwaitRedundancy)
	step(t, "every byte and attribute is there", same)
	step(t, "scrub finds no damage", c.scrub)

	step(t, "all nodes die at once and start in any order", func() {
		c.killAll()
		for _, i := range mathrand.Perm(3) {
			c.Dev("start", "n"+string(rune('1'+i)))
		}
		c.AwaitRedundancy()
		same()
	})
	step(t, "the first mount lived through all of it", func() {
		name := filepath.Join(c.mnt, "after")
		if err := os.WriteFile(name, []byte("all is well"), 0o644); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(name); err != nil || string(b) != "all is well" {
			t.Fatalf("read %q, %v", b, err)
		}
	})
}

// step logs what a part of a long test is about and how long it took.
func step(t *testing.T, what string, fn func()) {
	t.Helper()
	began := time.Now()
	fn()
	t.Logf("%s: %.1fs", what, time.Since(began).Seconds())
}

// other returns one of the two nodes that name is not.
func other(name string, i int) string {
	rest := []string{}
	for _, n := range []string{"n1", "n2", "n3"} {
		if n != name {
			rest = append(rest, n)
		}
	}
	return rest[i]
}

// scrub verifies every chunk and fails if any block is damaged.
func (c *cluster) scrub() {
	c.T.Helper()
	var passes []struct {
		Node    string `json:"node"`
		Chunks  uint64 `json:"chunks"`
		Damaged uint64 `json:"blocks_damaged"`
	}
	var chunks uint64
	// After a restart the masters move primaries back, and a pass cannot finish a group that moves.
	// Damage fails the test in any pass.
	c.Eventually("a scrub has covered every group", func() bool {
		out, err := c.Run(c.Ctx, "disk", "scrub", "--wait", "-json")
		incomplete := err != nil && strings.Contains(err.Error(), "the scrub is incomplete")
		if !incomplete {
			c.Check(err)
		}
		c.Check(json.Unmarshal([]byte(out), &passes))
		chunks = 0
		for _, p := range passes {
			chunks += p.Chunks
			if p.Damaged > 0 {
				c.T.Errorf("%s: %d damaged blocks", p.Node, p.Damaged)
			}
		}
		return !incomplete
	})
	if want := len(c.DevStatus().Nodes); len(passes) != want || chunks == 0 {
		c.T.Errorf("%d of %d nodes verified %d chunks", len(passes), want, chunks)
	}
}

// TestAReturningNodeResyncsOnlyWhatChanged keeps a node away for longer than
// the dead threshold while a little is written, and counts the bytes that
// bring it up to date.
func TestAReturningNodeResyncsOnlyWhatChanged(t *testing.T) {
	t.Parallel()
	const (
		files   = 64
		each    = 2 << 20
		changed = 16 // files, so that some are in groups of the node that is away
		part    = 64 << 10
		slack   = 4 << 20
	)
	c := start(t)
	data := make([]byte, each+part)
	rand.Read(data)
	name := func(i int) string { return "file-" + string(rune('A'+i)) }
	write := func(i int, data []byte) {
		t.Helper()
		f, err := os.OpenFile(filepath.Join(c.mnt, name(i)), os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(data); err != nil {
			t.Fatal(err)
		}
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range files {
		write(i, data[:each])
	}
	c.AwaitRedundancy()
	node := other(c.Leader(), 1)
	c.Dev("kill", node)
	var before wire.Status
	c.Eventually("the masters have given up the node", func() bool {
		var ok bool
		before, ok = c.status()
		return ok && givenUp(&before, node)
	})
	// The last file of a group counts as changed: the others had not been told yet that the
	// node has all of it, too.
	want := int64(changed*part + slack)
	for _, g := range before.Groups {
		if slices.ContainsFunc(g.Members, func(m wire.MemberStatus) bool { return m.Node == node }) {
			want += each
		}
	}
	for i := range changed { // not new files: those go to groups that have all their members
		write(i, data[each:])
	}
	c.restart(node)
	c.AwaitRedundancy()
	// The disk of the returned node holds about two thirds of all data. What
	// was sent is told with the next renewal.
	var moved int64
	c.Eventually("bytes were moved", func() bool {
		after, ok := c.status()
		moved = int64(after.Synced) - int64(before.Synced)
		return ok && moved > 0
	})
	t.Logf("%s was away; %d MiB are in the volume, %d KiB changed, %d KiB were moved, of at most %d", node, files*each>>20, changed*part>>10, moved>>10, want>>10)
	if moved > want {
		t.Errorf("%d bytes moved; want at most %d", moved, want)
	}
	c.freshMount(func(dir string) {
		for i := range changed {
			b, err := os.ReadFile(filepath.Join(dir, name(i)))
			if err != nil || !bytes.Equal(b[:part], data[each:]) || !bytes.Equal(b[part:], data[part:each]) {
				t.Errorf("%s differs (%v)", name(i), err)
			}
		}
	})
	c.scrub()
}

// givenUp tells whether no group counts on a node.
func givenUp(st *wire.Status, node string) bool {
	for _, n := range st.Nodes {
		if n.Name == node && n.Alive {
			return false
		}
	}
	for _, g := range st.Groups {
		for _, m := range g.Members {
			if m.Node == node && m.State == "in-sync" {
				return false
			}
		}
	}
	return len(st.Groups) > 0
}
