package master

import (
	"fmt"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// BenchmarkJournal makes and removes files as a mount does in a directory of its own,
// many at a time, against three masters on the real disk, all in this process: what a
// change costs the masters, whoever waits for it.
func BenchmarkJournal(b *testing.B) {
	c := newBenchmarkCluster(b, 3, func(cfg *Config) {
		cfg.Lease, cfg.Dead, cfg.ConsensusTick = LeaseDefault, DeadDefault, 0
	})
	c.startAll()
	c.fakeServer("s1", 1, 1)
	conn := c.dial("client")
	root := c.makeVolume(conn)
	c.makeFile(conn, root, "first")
	var next, end ashlar.Inode
	journal := func(n int, body func(k int) (ashlar.Inode, wire.Message)) {
		for done := 0; done < n; done += wire.JournalMax {
			m, r := &wire.Journal{}, new(wire.JournalReply)
			for k := done; k < min(n, done+wire.JournalMax); k++ {
				ino, change := body(k)
				m.List = append(m.List, wire.Journaled{At: time.Now().UnixNano(), Inode: ino, Body: change})
			}
			c.do(conn, m, r)
			for k := range r.Results {
				if r.Results[k].What != ashlar.Other {
					b.Fatalf("%+v: %v", m.List[k], r.Results[k].What)
				}
			}
		}
	}
	made := make([]ashlar.Inode, b.N)
	b.ReportAllocs()
	b.ResetTimer()
	journal(b.N, func(k int) (ashlar.Inode, wire.Message) {
		if next == end {
			var r wire.ReserveInodesReply
			c.do(conn, &wire.ReserveInodes{Inode: root, N: wire.ReserveInodesMax}, &r)
			next, end = r.First, r.First+wire.ReserveInodesMax
		}
		made[k] = next
		next += 2
		return made[k], &wire.Make{Parent: root, Name: fmt.Sprintf("f%06d", k), Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true}
	})
	journal(b.N, func(k int) (ashlar.Inode, wire.Message) {
		return made[k], &wire.Remove{Parent: root, Name: fmt.Sprintf("f%06d", k)}
	})
}
