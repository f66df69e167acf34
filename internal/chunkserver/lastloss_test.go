package chunkserver

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client outlives a failure between its write and its sync. The sync fails, once, exactly if
// no replica is sure to have kept the write.
func TestASyncReportsWritesThatAPowerLossUndid(t *testing.T) {
	for _, tt := range []struct {
		name           string
		nodes          int // that fail
		power, written bool
		lost           bool
	}{
		{"all lose power", 2, true, true, true},
		{"all lose power after a sync", 2, true, false, false},
		{"one loses power", 1, true, true, false},
		{"all are killed", 2, false, true, false},
	} {
		runInBubble(t, tt.name, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			store := object.New(masters{c, 51}, c.newClient(51), object.Options{})
			defer store.Close()
			ref := &object.Ref{Unsynced: new(object.Unsynced), Object: wire.Object{Layer: 5, Gen: 1, Layout: ashlar.Layout{
				ChunkSize: testChunk, Segments: []ashlar.Segment{{StripeUnit: testChunk, Groups: []ashlar.PGID{1}}},
			}}}
			err := store.WriteAt(t.Context(), ref, pattern(4096, 1), 0, 0)
			if !tt.written {
				err = errors.Join(err, store.Sync(t.Context(), ref, 4096))
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range c.nodes[:tt.nodes] {
				if n.kill(); tt.power {
					n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
				}
			}
			for _, n := range c.nodes[:tt.nodes] {
				n.start()
				c.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
			}
			c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
			c.lead(0) // it has learned of the loss by its resync
			if err := store.Sync(t.Context(), ref, 4096); errors.Is(err, object.ErrUnsyncedLost) != tt.lost || !tt.lost && err != nil {
				t.Errorf("the sync returns %v", err)
			}
			if err := store.Sync(t.Context(), ref, 4096); err != nil {
				t.Errorf("the next sync returns %v", err)
			}
		})
	}
}
