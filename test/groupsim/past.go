package groupsim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	oldChunkSize = 128 << 10
	oldDataStart = 64 << 10
	bootID       = "boot"
)

// past runs the steps before an upgrade on the real store of 0.15.0. It models the primary of that release,
// which makes each step of an operation on one in-sync replica after the other.
type past struct {
	*sim
	disks   map[*node]*chunkstore.Disk // those that run
	stripes chunkstoretest.Stripes
	// atStop has the faults that follow the stop.
	atStop []func()
	// stepsLeft counts down to the step before which the nodes stop, unless it is 0.
	stepsLeft int
	// writing says that a write is in flight. A new epoch would repeat it.
	writing bool

	mu sync.Mutex
	// callsLeft counts down to the call of a file system at which all nodes are killed, unless it is 0.
	callsLeft int
	killed    map[*node]*vfs.Mem
	stopped   bool
}

func newPast(s *sim) *past {
	p := &past{sim: s, disks: map[*node]*chunkstore.Disk{}}
	for _, n := range s.nodes {
		c := chunkstoretest.Place{FS: errfs.Wrap(n.fs, p.count), Dir: storeDir}.Config()
		c.BootID, c.Engine, c.Checkpoint, c.Stripes, c.Clock = bootID, sortedtest.Engine{}, 2*s.rng.IntN(2), &p.stripes, storeClock{k: s.kernel}
		err := chunkstore.Format(n.fs, storeDir, c.Cluster)
		if err == nil {
			p.disks[n], err = chunkstore.Open(c)
		}
		if err != nil {
			s.fail("create an old disk: %v", err)
			p.stopped = true
		}
	}
	p.recordEpoch()
	return p
}

func (p *past) count(op errfs.Op) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if op.Kind&errfs.Mutation == 0 || p.callsLeft == 0 || p.stopped {
		return nil
	}
	if p.callsLeft--; p.callsLeft == 0 {
		p.stopped, p.killed = true, map[*node]*vfs.Mem{}
		for n := range p.disks {
			p.killed[n] = n.fs.KillClone()
		}
	}
	return nil
}

// runs reports whether the old release still runs. p may be nil.
func (p *past) runs() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.stopped
}

func (p *past) interrupt(calls, steps int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callsLeft, p.stepsLeft = calls, steps
}

func (p *past) halt() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
}

// each makes steps on all in-sync replicas. It reports whether they have all ended before the nodes stopped.
func (p *past) each(steps ...func(*chunkstore.Disk) error) bool {
	for _, step := range steps {
		nodes := p.masters.members(ashlar.InSync)
		if !p.knobs.plain {
			p.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		}
		for _, n := range nodes {
			if p.stepsLeft--; p.stepsLeft == 0 {
				p.halt()
			}
			if !p.runs() {
				return false
			}
			if err := step(p.disks[n]); err != nil {
				p.fail("a step of the old release on disk %d: %v", n.id, err)
			}
		}
	}
	return p.runs()
}

// change is like each, for an operation that changes data.
func (p *past) change(steps ...func(*chunkstore.Disk) error) bool {
	if !p.runs() {
		return false
	}
	p.masters.upToDate = nil
	p.counts.Operations++
	return p.each(steps...)
}

func (p *past) recordEpoch() {
	g := p.masters.group
	p.each(func(d *chunkstore.Disk) error {
		return d.SetGroup(chunkstore.GroupRecord{Config: g, LastInSync: g.Epoch, Adopted: g.Epoch})
	})
}

// continueWithoutChanges starts a new epoch although an operation was interrupted. The masters pause it while nodes stop one by one.
func (p *past) continueWithoutChanges(f func()) {
	if p.killed == nil && !p.writing {
		p.interrupt(0, 0)
		p.stopped = false
		f()
		p.halt()
	}
}

// leave stops a replica, and continues without it.
func (p *past) leave(n *node, clean bool, change func(*node)) {
	if m := p.masters; m.state(n) == ashlar.InSync && m.group.Count(ashlar.InSync) > 1 {
		if p.stopDisk(n, clean); change != nil {
			change(n)
		}
		m.set(n, ashlar.Offline)
		m.upToDate = append(m.upToDate, n.id)
		p.recordEpoch()
	}
}

func (p *past) stopDisk(n *node, clean bool) {
	p.mu.Lock()
	d, calls := p.disks[n], p.callsLeft
	p.callsLeft = 0
	delete(p.disks, n)
	p.mu.Unlock()
	stop := d.Abandon
	if clean {
		stop = d.Close
	}
	if err := stop(); err != nil {
		p.fail("stop the old disk %d: %v", n.id, err)
	}
	n.fs = n.fs.KillClone()
	if killed := p.killed[n]; killed != nil {
		n.fs = killed
	}
	p.interrupt(calls, p.stepsLeft)
}

func oldKey(layer ashlar.LayerID, position uint64) chunkstore.Key {
	return chunkstore.Key{Group: groupID, Layer: layer, Index: extent.Chunk(position)}
}

func (p *past) write(w *replica.Write) bool {
	if !p.runs() {
		return false
	}
	k, epoch := oldKey(w.Layer, w.Start), p.masters.group.Epoch
	m := chunkstore.Write{Off: uint32(w.Start % ashlar.ChunkSizeMax), Len: uint32(w.End - w.Start), Data: w.Data, Zero: w.Data == nil, ChunkSize: oldChunkSize, Epoch: epoch}
	if !m.Zero {
		m.Sums = checksum.Append(nil, uint64(m.Off), m.Data)
	}
	done, op := map[*chunkstore.Disk]func(){}, uint64(p.tick())
	p.writing = !p.change(func(d *chunkstore.Disk) error {
		table, m := d.Inflight(), m
		slot, err := table.Begin(groupID, epoch, op, &wire.Inflight{Session: w.Session, Seq: w.Seq, Layer: k.Layer, Gen: w.Generation, Chunk: k.Index, Off: m.Off, Len: m.Len})
		if err = errors.Join(err, d.Write(k, &m)); err == nil {
			table.Applied(slot)
		}
		done[d] = func() { table.Done(slot) }
		return err
	}, func(d *chunkstore.Disk) error {
		done[d]()
		return nil
	})
	return !p.writing
}

func syncOld(d *chunkstore.Disk) error { return d.SyncGroup(groupID) }

func (p *past) cut(c protocol.Cut) bool {
	return p.change(func(d *chunkstore.Disk) error {
		if len(c.Zeros) == 0 {
			return d.Freeze(groupID, c.Layer, c.Generation, c.Children)
		}
		at := c.Zeros[0].Start
		cuts := []wire.ChunkCut{{Chunk: extent.Chunk(at), Len: uint32(at % ashlar.ChunkSizeMax)}}
		err := d.Cut(groupID, c.Layer, extent.Chunk(at)+1, cuts, p.masters.group.Epoch+1, chunkstore.NoTimeLimit)
		return errors.Join(err, d.SetGeneration(groupID, c.Layer, c.Generation))
	})
}

func deleteOld(id ashlar.LayerID) func(*chunkstore.Disk) error {
	return func(d *chunkstore.Disk) error { return d.DeleteLayer(groupID, id) }
}

func (p *past) delete(id ashlar.LayerID) bool { return p.change(deleteOld(id)) }

// merge merges two layers. down says that the lower one is to stay.
func (p *past) merge(lower, upper ashlar.LayerID, down bool) bool {
	if !p.runs() {
		return false
	}
	epoch := p.masters.group.Epoch
	if !down {
		return p.change(syncOld,
			func(d *chunkstore.Disk) error {
				if k := oldKey(upper, position(chunkCells)); d.Has(k) {
					return d.Fill(k, 0, ashlar.RegionSize, epoch+1)
				}
				return nil
			},
			func(d *chunkstore.Disk) error { return d.Fold(oldKey(upper, 0), epoch+1, nil) },
			func(d *chunkstore.Disk) error {
				return d.Take(groupID, lower, upper, 0, wire.HiddenNone, epoch+1, &wire.Origin{})
			},
			func(d *chunkstore.Disk) error { return d.Unstack(groupID, lower, upper) },
			deleteOld(lower))
	}
	merger := func(d *chunkstore.Disk) *chunkstore.Merger {
		return &chunkstore.Merger{Disk: d, Group: groupID, Lower: lower, Upper: upper, Epoch: epoch}
	}
	primary := p.disks[p.masters.primary()]
	measure, err := chunkstore.MeasureLayer(primary, groupID, upper, 0)
	generation := chunkstore.GenerationAfterTrim(primary.Generation(groupID, lower), measure.HidesChunks)
	return p.change(
		func(d *chunkstore.Disk) error {
			return errors.Join(err, merger(d).Begin(), merger(d).Trim(generation, chunkstore.NoTimeLimit))
		},
		func(d *chunkstore.Disk) error { return merger(d).Unhide() },
		func(d *chunkstore.Disk) error { return merger(d).Copy(0, wire.LayerEnd) },
		syncOld,
		func(d *chunkstore.Disk) error { return merger(d).Release(0, wire.LayerEnd) },
		func(d *chunkstore.Disk) error { return merger(d).Relink() },
		deleteOld(upper))
}

func stripeName(id wire.StripeID) string { return fmt.Sprintf("%04d", id.Nonce) }

// release moves a chunk of each layer to the cold tier.
func (p *past) release(block int) {
	for _, id := range slices.Sorted(maps.Keys(p.layers)) {
		k, primary := oldKey(id, position(block*blockCells)), p.disks[p.masters.primary()]
		if p.masters.group.Count(ashlar.Offline) > 0 || !p.each(syncOld) || !primary.Has(k) {
			continue
		}
		cold, err := p.stripes.Encode(primary, k)
		if err != nil {
			p.fail("encode an old chunk: %v", err)
			return
		}
		stripe := map[uint64][]byte{}
		for offset := uint32(0); offset < oldChunkSize; offset += extent.BlockSize {
			b := make([]byte, extent.BlockSize)
			if missing, _ := p.stripes.ReadStripe(cold.Ref, offset, b); missing == nil { // it is reachable
				stripe[extent.Position(k.Index, offset)] = b
			}
		}
		p.tier.created++
		p.tier.stripes[stripeName(cold.Ref.ID)] = stripe
		p.each(func(d *chunkstore.Disk) error { return chunkstore.Release(d, k, cold) })
	}
}
