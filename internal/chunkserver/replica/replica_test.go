package replica_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// These tests run the replicas on goroutines, and at real sizes. The package groupsim injects the faults.

const (
	block = extent.BlockSize
	mib   = 1 << 20
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is the Host of all its replicas. It does nothing about their reports.
type cluster struct {
	replicas []*replica.Replica
	stores   []*store.Store
	epoch    atomic.Uint64
	seq      atomic.Uint64
	writeMin int
	calls    atomic.Int64

	mu sync.Mutex
	// blockIO has the reads and writes of each disk's blocks.
	blockIO [3][]errfs.Op
}

func newCluster(t *testing.T) *cluster {
	c := new(cluster)
	for i := range c.blockIO {
		mem := vfs.NewMem()
		mem.SetCapacity(1 << 30)
		config := store.Config{Dir: "/disk", Engine: sortedtest.Engine{}, FS: errfs.Wrap(mem, func(op errfs.Op) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			if op.Data = nil; op.Kind&(errfs.Read|errfs.Write) != 0 && strings.Contains(op.Path, "segments") && op.Off >= segment.DataStart {
				c.blockIO[i] = append(c.blockIO[i], op)
			}
			return nil
		})}
		config.Sizes = store.Sizes{Journal: 2 * mib, Segment: 256 * mib}
		must(t, errors.Join(vfs.MakeDir(mem, config.Dir), store.Create(config)))
		s, err := store.Open(config)
		must(t, err)
		r, err := replica.Open(replica.Config{ID: ashlar.DiskID(i + 1), Disk: replica.InStore(s, 1), Host: c, Scheduler: replica.Goroutines{Clock: clock.Real}})
		must(t, err)
		t.Cleanup(func() {
			r.Close()
			s.Abandon()
		})
		c.replicas, c.stores = append(c.replicas, r), append(c.stores, s)
	}
	return c
}

func (c *cluster) Call(_ context.Context, disk ashlar.DiskID, request protocol.Request) (*protocol.Reply, error) {
	c.calls.Add(1)
	return c.replicas[disk-1].Handle(request)
}

func (c *cluster) Report(context.Context, replica.Report) error { return nil }
func (c *cluster) Lease() error                                 { return nil }
func (c *cluster) Admit(ashlar.SessionID) error                 { return nil }
func (c *cluster) WriteMin() int                                { return c.writeMin }
func (c *cluster) Replaced() []ashlar.DiskID                    { return nil }

// configure starts an epoch in which disk 1 is the primary, and waits until all replicas are idle.
func (c *cluster) configure(second, third ashlar.MemberState) {
	c.announce(second, third)
	<-time.After(time.Second)
}

func (c *cluster) announce(second, third ashlar.MemberState) {
	g := ashlar.Group{Epoch: ashlar.Epoch(c.epoch.Add(1)), Members: []ashlar.Member{{Disk: 1, State: ashlar.InSync}, {Disk: 2, State: second}, {Disk: 3, State: third}}}
	for i := range c.replicas {
		c.replicas[len(c.replicas)-1-i].Configure(g)
	}
}

func (c *cluster) address(layer ashlar.LayerID) replica.Address {
	return replica.Address{Epoch: ashlar.Epoch(c.epoch.Load()), Layer: layer, Generation: 1}
}

func (c *cluster) write(layer ashlar.LayerID, position uint64, data []byte) error {
	seq := c.seq.Add(1)
	return c.replicas[0].Write(replica.Write{
		Address: c.address(layer), Start: position, End: position + uint64(len(data)), Data: data, Receipt: protocol.Receipt{Session: 1, Seq: seq, Lowest: seq},
	})
}

func (c *cluster) mustHave(t *testing.T, disk int, layer ashlar.LayerID, position uint64, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := c.stores[disk-1].Read(1, layer, position, got, nil); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("layer %d on disk %d has wrong bytes at %d: %v", layer, disk, position, err)
	}
}

func random(seed byte, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

func TestConcurrentClientsOutlastTakeoversAndResynchronizations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.InSync, ashlar.InSync)
		const clients, size = 6, 40 * block
		var files [clients][size]byte
		var wg sync.WaitGroup
		for i := range clients {
			wg.Go(func() {
				rng, layer := rand.New(rand.NewPCG(uint64(i), 0)), ashlar.LayerID(i+1)
				for seq := uint64(1); seq <= 150; seq++ {
					start := rng.IntN(size - 1)
					data := random(byte(seq), 1+rng.IntN(min(size-start, 20*block)))
					w := replica.Write{Start: uint64(start), End: uint64(start + len(data)), Data: data, Receipt: protocol.Receipt{Session: ashlar.SessionID(layer), Seq: seq, Lowest: seq}}
					for w.Address = c.address(layer); c.replicas[0].Write(w) != nil; w.Address, w.Retry = c.address(layer), true {
						<-time.After(time.Millisecond)
					}
					copy(files[i][start:], data)
					got := make([]byte, size)
					if _, err := c.replicas[0].Read(w.Address, 0, got); err == nil && !bytes.Equal(got, files[i][:]) || err != nil && !ashlar.KindOf(err).Retryable() {
						t.Errorf("the read after write %d of client %d is wrong: %v", seq, i, err)
						return
					}
					if i == 0 && seq%10 == 0 {
						c.announce(ashlar.InSync, []ashlar.MemberState{ashlar.Offline, ashlar.Syncing}[seq/10%2])
					}
				}
			})
		}
		wg.Wait()
		c.configure(ashlar.InSync, ashlar.Syncing)
		for i := range clients {
			for disk := range c.stores {
				c.mustHave(t, disk+1, ashlar.LayerID(i+1), 0, files[i][:])
			}
		}
	})
}

func TestARebuildReadsAndWritesSequentially(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.Offline, ashlar.Offline)
		const size = 24
		for i := range uint64(size) {
			must(t, c.write(1, i*mib, random(byte(i), mib)))
		}
		c.mu.Lock()
		clear(c.blockIO[:])
		c.mu.Unlock()
		c.configure(ashlar.Syncing, ashlar.Offline)
		c.mu.Lock()
		for disk, ops := range c.blockIO[:2] {
			for i, op := range ops {
				if len(ops) != size || op.Len != mib || op.Off != segment.DataStart+int64(i)*mib {
					t.Errorf("access %d of %d on disk %d is %+v, expected MiB %d of %d", i, len(ops), disk+1, op, i, size)
					break
				}
			}
		}
		c.mu.Unlock()
		c.mustHave(t, 2, 1, (size-1)*mib, random(size-1, mib))
	})
}

func TestAMissedMergeOfManyExtentsMovesThemInFewRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.InSync, ashlar.Offline)
		const extents = 5000
		for i := range uint64(extents) {
			must(t, c.write(1, i*block, random(byte(i), block)))
		}
		c.configure(ashlar.Offline, ashlar.Offline)
		epoch, primary := c.address(1).Epoch, c.replicas[0]
		must(t, primary.Cut(epoch, protocol.Cut{Layer: 1, Generation: 2, Children: []ashlar.LayerID{2}}))
		must(t, errors.Join(primary.Merge(epoch, 1, 2), c.stores[0].Checkpoint(), c.stores[1].Checkpoint()))
		c.mu.Lock()
		clear(c.blockIO[:])
		c.mu.Unlock()
		c.calls.Store(0)
		c.configure(ashlar.Syncing, ashlar.Offline)
		c.mu.Lock()
		if accesses := len(c.blockIO[0]) + len(c.blockIO[1]); accesses > 0 || c.calls.Load() > 20 {
			t.Errorf("the resynchronization has made %d accesses to blocks and %d requests, expected none and at most 20", accesses, c.calls.Load())
		}
		c.mu.Unlock()
		c.mustHave(t, 2, 2, (extents-1)*block, random((extents-1)%256, block))
	})
}

// An accepted primary can have a block in any layer of its family. I-16
func TestAResynchronizationErasesTheLastCopyOnlyAfterCopyingIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.InSync, ashlar.Offline)
		data := random(1, mib) // a copy fetches 1 MiB at a time
		must(t, errors.Join(c.write(1, 0, data), c.write(1, mib, data)))
		must(t, c.replicas[0].Cut(c.address(1).Epoch, protocol.Cut{Layer: 1, Generation: 2, Children: []ashlar.LayerID{2}}))
		c.configure(ashlar.Offline, ashlar.Offline)
		written, _, err := c.stores[0].Scan(1, extent.Whole(1), 10)
		must(t, err)
		txn := &store.Txn{Group: 1, Mark: c.replicas[0].State().Mark()}
		for _, e := range written {
			txn.Erase(1, e.Start, e.End)
			txn.MarkMissing(2, e.Start, e.End, e.Version)
		}
		must(t, c.stores[0].Commit(txn))
		c.configure(ashlar.Syncing, ashlar.Offline)
		c.mustHave(t, 2, 2, mib, data)
		c.mustHave(t, 2, 1, mib, make([]byte, mib))
	})
}

func TestASyncingReplicaRemembersNoLayerOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newCluster(t).replicas[1]
		config := ashlar.Group{Epoch: 1, Members: []ashlar.Member{{Disk: 1, State: ashlar.InSync}, {Disk: 2, State: ashlar.Syncing}}}
		r.Configure(config)
		_, err := r.Handle(&protocol.Open{Config: config, Attempt: 1})
		must(t, err)
		op := &protocol.Op{Changes: (&protocol.Cut{Layer: 1, Generation: 2}).Changes(protocol.Layer{})}
		op.Number(extent.Version{Epoch: 1, Op: 1}, 0)
		if _, err = r.Handle(&protocol.Apply{Link: protocol.Link{Epoch: 1, Attempt: 1}, Op: op}); err != nil || len(r.State().Unfinished) > 0 {
			t.Fatalf("the state, which no mark prunes yet, is %+v: %v", r.State(), err)
		}
	})
}

// I-10
func TestALateFreezeKeepsTheGenerationOfAChild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.InSync, ashlar.Offline)
		epoch, primary := c.address(2).Epoch, c.replicas[0]
		must(t, primary.Cut(epoch, protocol.Cut{Layer: 2, Generation: 2}))
		must(t, primary.Cut(epoch, protocol.Cut{Layer: 1, Generation: 2, Children: []ashlar.LayerID{2}}))
		if err := c.write(2, 0, []byte{1}); !errors.Is(err, ashlar.WrongGeneration) {
			t.Fatalf("a write of generation 1 returns %v", err)
		}
	})
}

func TestRefusedRequestsChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.InSync, ashlar.Offline)
		data, primary, a := random(1, block), c.replicas[0], c.address(1)
		must(t, c.write(1, 0, data))
		read := func(r *replica.Replica, a replica.Address, position uint64, size int) error {
			_, err := r.Read(a, position, make([]byte, size))
			return err
		}
		c.writeMin = 3
		tooFew := c.write(1, 0, make([]byte, block))
		c.writeMin = 2
		for name, test := range map[string]struct {
			err  error
			want ashlar.Kind
		}{
			"too few replicas":         {tooFew, ashlar.NotReady},
			"another replica":          {read(c.replicas[1], a, 0, block), ashlar.WrongEpoch},
			"a later epoch":            {read(primary, replica.Address{Epoch: 9, Layer: 1}, 0, block), ashlar.NotReady},
			"a part of a block":        {read(primary, a, 0, 100), ashlar.Invalid},
			"an empty write":           {c.write(1, 0, []byte{}), ashlar.Invalid},
			"a long write":             {c.write(1, 1, make([]byte, mib)), ashlar.Invalid},
			"a write across chunks":    {c.write(1, ashlar.ChunkSizeMax-1, data), ashlar.Invalid},
			"a write to layer 0":       {c.write(0, 0, data), ashlar.Invalid},
			"a layer on itself":        {primary.Cut(a.Epoch, protocol.Cut{Layer: 1, Generation: 2, Children: []ashlar.LayerID{1}}), ashlar.Invalid},
			"zeros that end too early": {primary.Cut(a.Epoch, protocol.Cut{Layer: 1, Generation: 2, Zeros: []extent.Span{{End: 100}}}), ashlar.Invalid},
			"a merge without a child":  {primary.Merge(a.Epoch, 1, 2), ashlar.Invalid},
			"a release without stripe": {primary.Release(a.Epoch, []extent.Release{{Layer: 1}}), ashlar.Invalid},
		} {
			if !errors.Is(test.err, test.want) {
				t.Errorf("%s: got the error %v, expected %v", name, test.err, test.want)
			}
		}
		c.mustHave(t, 1, 1, 0, data)
		c.mustHave(t, 2, 1, 0, data)
	})
}

func TestADownwardMergeMovesAnyNumberOfChildren(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.configure(ashlar.InSync, ashlar.Offline)
		primary, epoch, lower, upper := c.replicas[0], c.address(1).Epoch, random(1, 2*block), random(2, block)
		var children []ashlar.LayerID
		for id := range ashlar.LayerID(120) {
			children = append(children, 3+id)
		}
		must(t, errors.Join(
			c.write(1, 0, lower), primary.Cut(epoch, protocol.Cut{Layer: 1, Generation: 2, Children: []ashlar.LayerID{2}}),
			c.write(2, 0, upper), primary.Cut(epoch, protocol.Cut{Layer: 2, Generation: 2, Children: children}),
		))
		c.configure(ashlar.InSync, ashlar.Syncing)
		c.configure(ashlar.InSync, ashlar.Offline)
		for range 2 {
			must(t, primary.MergeDown(c.address(1).Epoch, 1, 2))
		}
		c.configure(ashlar.InSync, ashlar.Syncing)
		for i, r := range c.replicas {
			if merged, err := r.Disk.Layer(2); !merged.Tombstone || err != nil {
				t.Errorf("disk %d has the merged layer %+v: %v", i+1, merged, err)
			}
			for _, id := range children {
				c.mustHave(t, i+1, id, 0, append(upper, lower[block:]...))
			}
		}
	})
}
