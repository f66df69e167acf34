package chunkserver

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// history is the log of a fake leader: it ends at index.
type history struct {
	index     atomic.Uint64 // 0: the leader is of an earlier release
	refusals  atomic.Int64
	elections atomic.Uint64          // after the first term
	onCheck   atomic.Pointer[func()] // called once, by the next check
}

func (h *history) check(q *wire.CheckPositions, reply *wire.PositionReply) error {
	if f := h.onCheck.Swap(nil); f != nil {
		(*f)()
	}
	reply.Position = wire.Position{Term: 1 + h.elections.Load(), Index: h.index.Load(), Nonce: 3}
	if reply.Position.Index == 0 {
		return ashlar.Unsupported
	}
	for _, d := range q.Disks {
		if d.Position.Index > reply.Position.Index {
			h.refusals.Add(1)
			return ashlar.Fenced
		}
	}
	return nil
}

func TestAChunkserverObeysNoMastersThatAreBehindItsDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		n, h := c.nodes[0], &c.leader.history
		recorded := func() uint64 {
			have, _ := n.cs.positions()
			return have.Disks[0].Position.Index
		}
		h.index.Store(10)
		c.eventually("the position is recorded", func() bool { return recorded() == 10 })

		var seen uint64 // when data would be destroyed
		destroy := n.cs.afterPosition(func(context.Context, *rpc.Request) (wire.Message, error) {
			seen = recorded()
			return &wire.Empty{}, nil
		})
		h.index.Store(20)
		if _, err := destroy(t.Context(), nil); err != nil || seen != 20 {
			t.Fatalf("a deletion ran at position %d: %v", seen, err)
		}

		n.stop()
		h.index.Store(19)
		n.start()
		c.eventually("the leader refuses twice", func() bool { return h.refusals.Load() > 1 })
		if n.cs.incarnation.Load() != nil || recorded() != 20 {
			t.Fatalf("it registered, or position %d replaced the newer one", recorded())
		}
		if _, err := n.cs.afterPosition(nil)(t.Context(), nil); err == nil {
			t.Fatal("restored masters deleted data")
		}
	})
}

func TestADiskGetsItsFirstPositionBeforeItServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		n, h := c.nodes[0], &c.leader.history
		n.stop()
		started, served := make(chan *Server, 1), make(chan bool, 1)
		onCheck := func() { served <- (<-started).incarnation.Load() != nil }
		h.onCheck.Store(&onCheck)
		h.index.Store(10)
		n.start()
		started <- n.cs
		if <-served {
			t.Error("it served before it asked for a position")
		}
	})
}

func TestTheFirstPositionIsSyncedEvenIfTheFileExists(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	p := &positionFile{fs: disk, name: "/" + PositionName, cluster: testCluster}
	want := wire.Position{Term: 1, Index: 2, Nonce: 3}
	if err := errors.Join(vfs.ReplaceFile(disk, p.name, nil), p.write(wire.LeaderPositions{Current: want})); err != nil {
		t.Fatal(err)
	}
	f, err := disk.CrashClone(nil).Open(p.name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, positionSize)
	if _, err := f.ReadAt(b, 0); eofIsNil(err) != nil {
		t.Fatal(err)
	}
	if _, got, err := ReadPositionFile(b, p.name); err != nil || got != want {
		t.Errorf("after a power loss the position is %v: %v", got, err)
	}
}

func FuzzReadPositionFile(f *testing.F) {
	f.Add(encodePositions(testCluster, wire.LeaderPositions{Current: wire.Position{Term: 1, Index: 2, Nonce: 3}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		cluster, p, err := ReadPositionFile(b, "f")
		if err != nil {
			return
		}
		if _, again, err := ReadPositionFile(encodePositions(cluster, wire.LeaderPositions{Current: p, Required: requiredPosition(b, cluster, p)}), "f"); err != nil || again != p {
			t.Fatalf("%v reads back as %v: %v", p, again, err)
		}
	})
}

func TestAPositionFromAnOlderReleaseIsRequiredAsAWhole(t *testing.T) {
	p := wire.LeaderPositions{Current: wire.Position{Term: 1, Index: 9}, Required: wire.Position{Term: 1, Index: 5}}
	file := encodePositions(testCluster, p)
	if got := requiredPosition(file, testCluster, p.Current); got != p.Required {
		t.Errorf("got %v, want %v", got, p.Required)
	}
	p.Current.Index++
	copy(file, encodePositions(testCluster, p)[:positionSize])
	for _, b := range [][]byte{file, file[:positionSize]} {
		if got := requiredPosition(b, testCluster, p.Current); got != p.Current {
			t.Errorf("a file of %d bytes requires %v, want %v", len(b), got, p.Current)
		}
	}
}
