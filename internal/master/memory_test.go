package master

import (
	"fmt"
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Files are made and removed, and nothing is left of them: what a master has in
// memory goes up until its log is cut, and then down to where it was.
func TestMemoryDoesNotGrowWithWhatWasDone(t *testing.T) {
	const (
		files  = 1024 // at once
		rounds = 8    // after which a minimum is taken: the log is cut several times in them
		tries  = 5
		more   = 2 << 20 // the log at its shortest is not always as short
	)
	// The store sizes its memtable for the writes between two cuts of the log, so those must be few.
	c := newCluster(t, 1, func(cfg *Config) { cfg.SnapshotThresholdBytes = 256 << 10 })
	c.startAll()
	server := c.fakeServer("s1", 1, 1)
	conn := c.dial("client")
	root := c.makeVolume(conn)
	c.makeFile(conn, root, "first")
	do := func(body, reply wire.Message) {
		t.Helper()
		if err := conn.Do(t.Context(), ashlar.Cred{}, body, reply); err != nil {
			t.Fatal(err)
		}
	}
	journal := func(body func(k int) (ashlar.Inode, wire.Message)) {
		t.Helper()
		for done := 0; done < files; done += wire.JournalMax {
			m, r := &wire.Journal{}, new(wire.JournalReply)
			for k := done; k < min(files, done+wire.JournalMax); k++ {
				ino, change := body(k)
				m.List = append(m.List, wire.Journaled{At: time.Now().UnixNano(), Inode: ino, Body: change})
			}
			do(m, r)
			for k := range r.Results {
				if r.Results[k].What != ashlar.Other {
					t.Fatalf("%+v: %v", m.List[k], r.Results[k].What)
				}
			}
		}
	}
	least := func() uint64 {
		out := uint64(math.MaxUint64)
		for range rounds {
			var r wire.ReserveInodesReply
			do(&wire.ReserveInodes{Inode: root, N: 2 * files}, &r)
			inode := func(k int) ashlar.Inode { return r.First + 2*ashlar.Inode(k) }
			name := func(k int) string { return fmt.Sprintf("f%06d", k) }
			journal(func(k int) (ashlar.Inode, wire.Message) {
				return inode(k), &wire.Make{Parent: root, Name: name(k), Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true}
			})
			journal(func(k int) (ashlar.Inode, wire.Message) {
				return inode(k), &wire.Remove{Parent: root, Name: name(k)}
			})
			server.mu.Lock()
			server.deleted = nil // it notes what it was asked for
			server.mu.Unlock()
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			out = min(out, m.HeapAlloc)
		}
		return out
	}
	least() // caches and pools are filled
	was := least()
	now := least()
	for range tries { // the store's own buffers come and go; what leaks never goes
		if now <= was+more {
			break
		}
		now = least()
	}
	t.Logf("%d KiB, %d KiB after %d more changes", was>>10, now>>10, 2*files*rounds)
	if now > was+more {
		t.Errorf("%d bytes are in use, %d were before %d files were made and removed", now, was, files*rounds)
	}
}
