package chunkserver

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// BenchmarkPair is a gateway that writes to two nodes, of which the first is in its process.
func BenchmarkPair(b *testing.B) {
	local := rpc.NewLocal()
	c := newTestbedIn(b, loopback(b), 2, func(n *node) {
		if n.name == "n1" {
			n.local = local
		}
	})
	c.makeGroup(1, 0, 1)
	c.makeGroup(2, 1, 0)
	cli := c.newGateway(local)
	s := object.New(masters{c, 50}, cli, object.Options{})
	defer s.Close()
	for pg, where := range []string{"inside", "outside"} {
		ref := &object.Ref{Object: wire.Object{Layer: 5, Gen: 1, Layout: ashlar.Layout{
			ChunkSize: testChunk, Segments: []ashlar.Segment{{StripeUnit: testChunk, Groups: []ashlar.PGID{ashlar.PGID(pg + 1)}}},
		}}}
		if err := s.WriteAt(context.Background(), ref, pattern(1<<20, 1), 0, 0); err != nil {
			b.Fatal(err)
		}
		for _, depth := range []int{1, 32} {
			name := where + "/1"
			if depth > 1 {
				name = where + "/32"
			}
			b.Run(name, func(b *testing.B) {
				b.ReportAllocs()
				var was, is syscall.Rusage
				_ = syscall.Getrusage(syscall.RUSAGE_SELF, &was)
				var at atomic.Int64
				var wg sync.WaitGroup
				for range depth {
					wg.Go(func() {
						p := make([]byte, 4096)
						for i := at.Add(1); i <= int64(b.N); i = at.Add(1) {
							if err := s.WriteAt(context.Background(), ref, p, uint64(i)%256*4096, 0); err != nil {
								b.Error(err)
								return
							}
						}
					})
				}
				wg.Wait()
				_ = syscall.Getrusage(syscall.RUSAGE_SELF, &is)
				used := is.Utime.Nano() + is.Stime.Nano() - was.Utime.Nano() - was.Stime.Nano()
				b.ReportMetric(float64(used)/1e3/float64(b.N), "cpu-us/op")
			})
		}
	}
}
