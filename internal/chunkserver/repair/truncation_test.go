package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The tests write three blocks to the second page of records, and truncate the middle one.
const (
	writtenAt   = 2 << 20
	truncatedTo = block + 1000
	chunkPath   = "/disk/chunks/00000001/00/0000000000000005.00000000"
)

var truncatedChunk = chunkstore.Key{Group: 1, Layer: 5}

// testReplica is a disk that can also answer as the only other replica. It never counts as current.
type testReplica struct {
	Cluster
	t     *testing.T
	store *chunkstore.Disk
	want  []byte
}

func newTestReplica(t *testing.T, fsys vfs.FS) *testReplica {
	r := &testReplica{t: t, store: chunkstoretest.Place{FS: fsys, Dir: "/disk"}.Format(t), want: make([]byte, 3*block)}
	r.store.EnableDigests()
	r.store.RecordTruncations()
	r.check(r.store.SetGroup(chunkstore.GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}}))
	r.write(0, 3*block)
	return r
}

func (r *testReplica) check(err error) {
	if r.t.Helper(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *testReplica) write(off, n uint32) {
	p := r.want[off:][:n]
	rand.NewChaCha8([32]byte{byte(n / block)}).Read(p)
	r.check(r.store.Write(truncatedChunk, &chunkstore.Write{Off: writtenAt + off, Len: n, Data: p, Sums: checksum.Append(nil, 0, p), ChunkSize: 4 << 20, Epoch: 1}))
	r.check(r.store.SyncLayer(1, 5))
}

func (r *testReplica) truncate(n uint32) {
	clear(r.want[n:])
	r.check(r.store.Truncate(truncatedChunk, writtenAt+n, 2))
}

func (r *testReplica) open(c chunkstore.Config) {
	store, err := chunkstore.Open(c)
	r.check(err)
	r.t.Cleanup(func() { store.Close() })
	r.store = store
}

// damage removes the chunk file, or overwrites the start of the middle block.
func (r *testReplica) damage(m *vfs.Mem, wholeFile bool) {
	if !wholeFile {
		r.check(m.Overwrite(chunkPath, []byte("damage"), ashlar.RegionSize+writtenAt+block))
		return
	}
	r.check(errors.Join(r.store.Close(), m.Remove(chunkPath)))
	r.open(chunkstoretest.Place{FS: m, Dir: "/disk"}.Config())
	r.check(r.store.RestoreHeader(truncatedChunk, 4<<20, wire.Origin{}, 2))
}

func (*testReplica) AwaitsRead(chunkstore.Key, uint32, bool) bool { return false }

func (*testReplica) MissedNoSync(ashlar.DiskID, ashlar.Epoch) bool { return false }

func (*testReplica) Generation(ashlar.LayerID) ashlar.Generation { return 1 }

func (r *testReplica) Ask(_ context.Context, _ Peer, req, reply wire.Message) error {
	switch q := req.(type) {
	case *wire.ReadBlocks:
		blocks, err := chunkstore.InspectAsSource(r.store, q)
		r.check(err)
		*reply.(*wire.Blocks) = *blocks
	case *wire.ReadTruncation:
		*reply.(*wire.Truncation) = r.store.LastTruncation(truncatedChunk)
	}
	return nil
}

// repairFrom reports whether all blocks are readable after a repair. Wrong bytes fail the test.
func (r *testReplica) repairFrom(other *testReplica) bool {
	repairer := Repairer{
		Store: r.store, Log: slog.New(slog.DiscardHandler), Cluster: other, MergeStep: new(sync.Mutex), Epoch: 2, Primary: true,
		Peers: []Peer{{Member: ashlar.Member{Disk: 2, State: ashlar.Syncing}}},
	}
	if err := repairer.Chunk(r.t.Context(), truncatedChunk); !errors.Is(err, errNoCopy) {
		r.check(err)
	}
	all := true
	for i, want := range slices.Collect(slices.Chunk(r.want, block)) {
		got, err := chunkstoretest.Read(r.store, truncatedChunk, writtenAt+uint32(i)*block, block)
		if all = all && err == nil; err == nil && !bytes.Equal(got, want) {
			r.t.Errorf("block %d has wrong bytes", i)
		}
	}
	return all
}

// I-16
func TestAReplicaIsASourceAfterAPowerLossAtEveryStepOfItsTruncation(t *testing.T) {
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) {
			var images []*vfs.Mem
			fsys := crashtest.New(vfs.NewMem(), seed, func(image *vfs.Mem, _ string) { images = append(images, image) })
			fsys.Pause(true)
			source := newTestReplica(t, fsys)
			fsys.Pause(false)
			source.truncate(truncatedTo)
			fsys.Pause(true)
			for step, image := range images {
				c, m := chunkstoretest.Place{FS: image, Dir: "/disk"}.Config(), vfs.NewMem()
				c.BootID = "the boot after the power loss"
				source.open(c)
				r := newTestReplica(t, m)
				r.damage(m, seed%2 == 0)
				if r.truncate(truncatedTo); !r.repairFrom(source) {
					t.Errorf("seed %d, step %d of %d: blocks stay unreadable", seed, step, len(images))
				}
			}
		})
	}
}

// I-15, I-16
func TestATruncationProvesOnlyCopiesWithTheSameBytes(t *testing.T) {
	for _, c := range []struct {
		name        string
		missedWrite bool
		// These are the new lengths on the source, and on the other replica before and after its damage. 0 is none.
		source, before, after uint32
		repaired              bool
	}{
		{name: "the source has missed it", before: truncatedTo, repaired: true},
		{name: "the source has also missed a write", missedWrite: true, before: truncatedTo},
		{name: "the source has kept more", source: truncatedTo + 1, after: truncatedTo, repaired: true},
		{name: "the source has kept less", source: truncatedTo - 1, after: truncatedTo},
		{name: "it is never repeated", source: truncatedTo},
		{name: "the source has lost a write", missedWrite: true, source: truncatedTo, after: truncatedTo},
	} {
		for _, wholeFile := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, " ", wholeFile), func(t *testing.T) {
				m := vfs.NewMem()
				r, source := newTestReplica(t, m), newTestReplica(t, vfs.NewMem())
				if c.missedWrite {
					r.write(block, block)
				}
				if c.source != 0 {
					source.truncate(c.source)
				}
				if c.before != 0 {
					r.truncate(c.before)
				}
				if r.damage(m, wholeFile); c.after != 0 {
					r.truncate(c.after)
				}
				if got := r.repairFrom(source); got != c.repaired {
					t.Errorf("repaired: %v, want %v", got, c.repaired)
				}
			})
		}
	}
}
