package master

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sampleHeap starts to sample allocations. It returns a function that estimates
// the live heap without Pebble's memtables and block cache. Those have their own
// limits, and a memtable doubles permanently whenever a flush is late. The estimate
// also omits the in-memory disk.
func sampleHeap(t *testing.T) (inUse func() uint64) {
	const rate = 4096 // the mean number of bytes between two samples
	old := runtime.MemProfileRate
	runtime.MemProfileRate = rate
	t.Cleanup(func() { runtime.MemProfileRate = old })
	return func() uint64 {
		runtime.GC()
		var records []runtime.MemProfileRecord
		n, complete := runtime.MemProfile(nil, false)
		for !complete {
			records = make([]runtime.MemProfileRecord, 2*n)
			n, complete = runtime.MemProfile(records, false)
		}
		var total float64
		for _, r := range records[:n] {
			if r.InUseObjects() == 0 || allocatedIn(r.Stack(), "/pebble/v2/internal/manual.") || allocatedIn(r.Stack(), "/sys/vfs.") {
				continue
			}
			size := float64(r.InUseBytes() / r.InUseObjects())
			total += float64(r.InUseBytes()) / (1 - math.Exp(-size/rate)) // the probability of a sample
		}
		return uint64(total)
	}
}

// allocatedIn reports whether a function of the stack has pkg in its name.
func allocatedIn(stack []uintptr, pkg string) bool {
	frames := runtime.CallersFrames(stack)
	for {
		frame, more := frames.Next()
		if found := strings.Contains(frame.Function, pkg); found || !more {
			return found
		}
	}
}

// A master keeps nothing in memory for files that were created and removed.
// Its heap grows until the log is truncated, and then returns to its old size.
func TestMemoryDoesNotGrowWithWhatWasDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			files  = 1024    // at once
			rounds = 8       // for one minimum; the log is truncated several times in them
			more   = 2 << 20 // allows for log entries and the buffers of a compaction
		)
		inUse := sampleHeap(t)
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
				<-time.After(time.Second) // for background work
				synctest.Wait()
				out = min(out, inUse())
			}
			return out
		}
		least() // caches and pools are filled
		was := least()
		now := least()
		t.Logf("%d KiB, %d KiB after %d more changes", was>>10, now>>10, 2*files*rounds)
		if now > was+more {
			t.Errorf("%d bytes are in use, %d were before %d files were made and removed", now, was, files*rounds)
		}
	})
}
