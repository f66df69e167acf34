package iscsi_test

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

// benchmark runs commands, so many at once, over loopback. The time and memory are
// those of both sides.
func benchmark(b *testing.B, cmd *iscsitest.Command) {
	for _, depth := range []int{1, 32} {
		b.Run(fmt.Sprint(depth), func(b *testing.B) {
			_, addr := serve(b, newDirectory(b), iscsi.Options{})
			c := dial(b, addr, iscsitest.Options{Target: target})
			do(b, c, &iscsitest.Command{LUN: lun1, CDB: make([]byte, 6)})
			cmd.Buffer = make([]byte, cmd.In)
			b.ReportAllocs()
			sent := 0
			for done := 0; b.Loop(); done++ {
				for ; sent < done+depth; sent++ {
					cmd.Tag = 0
					if _, err := c.Start(cmd); err != nil {
						b.Fatal(err)
					}
				}
				if r, err := c.Wait(); err != nil || r.Status != 0 {
					b.Fatal(r, err)
				}
			}
		})
	}
}

func BenchmarkRead4K(b *testing.B)  { benchmark(b, read(0, 8)) }
func BenchmarkWrite4K(b *testing.B) { benchmark(b, write(0, pattern(4096, 1))) }
func BenchmarkRead1M(b *testing.B)  { benchmark(b, read(0, 2048)) }
func BenchmarkWrite1M(b *testing.B) { benchmark(b, write(0, pattern(1<<20, 1))) }
