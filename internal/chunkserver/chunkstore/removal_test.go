package chunkstore_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// seekClock advances by 8 ms with each call of the file system, and stands still otherwise.
type seekClock struct {
	clock.Clock
	calls atomic.Int64
}

func (c *seekClock) Now() clock.Time {
	return clock.Time(1).Add(time.Duration(c.calls.Load()) * 8 * time.Millisecond)
}

// stepCalls runs a job on a layer of n chunks, in a group with other layers. It returns the number of
// file system calls.
func stepCalls(t *testing.T, n, others int, step func(*chunkstore.Disk) error) int64 {
	clk := &seekClock{Clock: clock.Real}
	p := chunkstoretest.Place{Dir: "/disk", FS: errfs.Wrap(vfs.NewMem(), func(errfs.Op) error {
		clk.calls.Add(1)
		return nil
	})}
	check(t, chunkstore.Format(p.FS, p.Dir, chunkstoretest.Cluster))
	conf := p.Config()
	conf.Clock = clk
	d := chunkstoretest.Open(t, conf)
	for i := range n {
		check(t, chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: 5, Index: uint32(i)}, 0, []byte{1}, 1))
	}
	for i := range others {
		check(t, chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: ashlar.LayerID(100 + i)}, 0, []byte{1}, 1))
	}
	check(t, d.SyncGroup(1))
	before := clk.calls.Load()
	for err := error(chunkstore.ErrUnfinished); err != nil; {
		began := clk.Now()
		if err = step(d); !errors.Is(err, chunkstore.ErrUnfinished) {
			check(t, err)
		}
		if took := clk.Now().Sub(began); took > time.Second {
			t.Fatalf("a step takes %v on a hard disk", took)
		}
	}
	if left, err := d.ChunksOf(1, 5, 0, 1); err != nil || len(left) > 0 {
		t.Fatalf("the chunks %v are left: %v", left, err)
	}
	return clk.calls.Load() - before
}

func TestRemovalsCostInProportionToTheirChunks(t *testing.T) {
	const limit = 250 * time.Millisecond
	for name, step := range map[string]func(*chunkstore.Disk) error{
		"deletion":   func(d *chunkstore.Disk) error { return d.DeleteLayers(1, []ashlar.LayerID{5}, limit) },
		"truncation": func(d *chunkstore.Disk) error { return d.Cut(1, 5, 0, []wire.ChunkCut{}, 2, limit) },
	} {
		few, many, crowded := stepCalls(t, 50, 20, step), stepCalls(t, 500, 20, step), stepCalls(t, 50, 200, step)
		if many > 12*few || crowded > few*3/2 {
			t.Errorf("a %s makes %d calls, %d for ten times the chunks, and %d beside ten times the layers", name, few, many, crowded)
		}
	}
}
