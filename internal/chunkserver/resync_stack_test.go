package chunkserver

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The new replica completes a partly written block before it has the lower layer. The primary's slow
// disk applies that write only after all chunks were copied. I-5
func TestAResyncResendsAPartialWriteThatThePrimaryAppliesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lower, appended := pattern(128, 1), pattern(64, 2)
		applied, written := make(chan struct{}), make(chan error, 1)
		var c *testbed
		var once sync.Once
		c = newTestbedWith(t, 2, func(n *node) {
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				switch upper := strings.HasSuffix(op.Path, "a.00000000"); {
				case upper && n.name == "n1" && op.Kind == errfs.Create:
					slow, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					defer cancel()
					<-slow.Done()
				case upper && n.name == "n2" && op.Kind == errfs.Write:
					once.Do(func() { close(applied) })
				}
				return nil
			})
			n.intercept = func(m wire.Message) error {
				if isMessage[*wire.CopyBatch](m) {
					go func() { written <- c.write(1, 10, 0, 128, appended) }()
					<-applied
				}
				return nil
			}
		})
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, lower)
		c.freeze(5, 10, 11)
		c.change(1, func(g *ashlar.Group) {
			g.Members = append(g.Members, ashlar.Member{Disk: c.leader.byName["n2"].disks[0], State: ashlar.Syncing})
		})
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
		got := make([]byte, 4096)
		_, _, err := c.nodes[1].cs.disks[0].store.Read(chunkstore.Key{Group: 1, Layer: 10}, 0, 4096, got)
		if want := slices.Concat(lower, appended); err != nil || !slices.Equal(got[:len(want)], want) {
			t.Errorf("the new replica has %x, %v", got[:len(want)], err)
		}
	})
}
