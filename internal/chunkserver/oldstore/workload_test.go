package oldstore_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	dir   = "/disk"
	group = 3
)

// workload uses a disk with package chunkstore, and stops it at a random call of the file system.
type workload struct {
	rng     *rand.Rand
	mem     *vfs.Mem
	disk    *chunkstore.Disk
	stripes chunkstoretest.Stripes
	// checkpoint is the number of chunks at which the catalog gets tables.
	checkpoint int
	chunkSize  uint32

	epoch     ashlar.Epoch
	seq       uint64
	lastLayer ashlar.LayerID
	// tops has the writable layers, and parents the parent of each layer.
	tops    []ashlar.LayerID
	parents map[ashlar.LayerID]ashlar.LayerID
	// earlier is the disk at an earlier time.
	earlier *vfs.Mem
	// harmed says that blocks may be lost, so that steps can fail.
	harmed bool

	mu sync.Mutex
	// calls counts down to the stop, at which stopped becomes a copy of the disk.
	calls   int
	stopped *vfs.Mem
}

func (w *workload) config(fsys vfs.FS) chunkstore.Config {
	c := chunkstoretest.Place{FS: fsys, Dir: dir}.Config()
	c.Engine, c.Checkpoint, c.Stripes = sortedtest.Engine{}, w.checkpoint, &w.stripes
	return c
}

// runWorkload returns a workload whose disk was stopped, killed or has lost power.
func runWorkload(seed uint64) (*workload, error) {
	rng := rand.New(rand.NewPCG(seed, 1))
	w := &workload{rng: rng, mem: vfs.NewMem(), checkpoint: 2 * rng.IntN(2), chunkSize: 2 << 20, parents: map[ashlar.LayerID]ashlar.LayerID{}}
	if rng.IntN(16) == 0 {
		w.chunkSize = 32 << 20
	}
	err := errors.Join(chunkstore.Format(w.mem, dir, chunkstoretest.Cluster), w.open(), w.newEpoch())
	w.tops, w.earlier = []ashlar.LayerID{w.newLayer(0)}, w.mem.KillClone()
	for steps := 5 + rng.IntN(60); steps > 0 && err == nil; steps-- {
		err = w.step()
	}
	if err != nil {
		return nil, err
	}
	if rng.IntN(4) == 0 {
		return w, w.disk.Close()
	}
	w.mu.Lock()
	w.calls = 1 + rng.IntN(30)
	w.mu.Unlock()
	for err == nil && !w.hasStopped() {
		err = w.step()
	}
	err = errors.Join(err, w.disk.Abandon())
	if w.mem = w.stopped; err == nil && rng.IntN(2) == 0 {
		w.mem = w.stopped.CrashClone(rng)
		if rng.IntN(4) == 0 { // only the disk loses power
			w.mem.CopyRegions(w.stopped)
		}
	}
	return w, err
}

func (w *workload) hasStopped() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stopped != nil
}

func (w *workload) open() (err error) {
	w.disk, err = chunkstore.Open(w.config(errfs.Wrap(w.mem, func(op errfs.Op) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if op.Kind&errfs.Mutation != 0 {
			if w.calls--; w.calls == 0 {
				w.stopped = w.mem.KillClone()
			}
		}
		return nil
	})))
	return err
}

func (w *workload) newEpoch() error {
	w.epoch++
	config := ashlar.Group{ID: group, Epoch: w.epoch, Members: []ashlar.Member{{Disk: 1, State: ashlar.InSync, Addr: "a:1"}, {Disk: 2, State: ashlar.Offline}}}
	return w.disk.SetGroup(chunkstore.GroupRecord{Config: config, LastInSync: w.epoch, Adopted: w.epoch})
}

func (w *workload) newLayer(parent ashlar.LayerID) ashlar.LayerID {
	w.lastLayer += 100 // for several directories
	w.parents[w.lastLayer] = parent
	return w.lastLayer
}

// offset returns a position near the start of a chunk, or near the end of its first page of records.
func (w *workload) offset() uint32 { return uint32(w.rng.IntN(2)*1400<<10 + w.rng.IntN(160<<10)) }

func (w *workload) step() error {
	if err := w.tryStep(); !w.harmed || w.disk == nil {
		return err
	}
	return w.disk.Failed()
}

func (w *workload) tryStep() error {
	top := w.rng.IntN(len(w.tops))
	k := chunkstore.Key{Group: group, Layer: w.tops[top], Index: uint32(w.rng.IntN(3))}
	switch w.rng.IntN(24) {
	case 0:
		return w.newEpoch()
	case 1, 2, 3:
		return w.disk.SyncGroup(group)
	case 4:
		err := w.disk.Cut(group, k.Layer, k.Index+1, []wire.ChunkCut{{Chunk: k.Index, Len: w.offset()}}, w.epoch, chunkstore.NoTimeLimit)
		return errors.Join(err, w.disk.SetGeneration(group, k.Layer, w.disk.Generation(group, k.Layer)+1))
	case 5, 6:
		w.tops[top] = w.newLayer(k.Layer)
		return w.disk.Freeze(group, k.Layer, w.disk.Generation(group, k.Layer)+1, w.tops[top:top+1])
	case 7, 8:
		return w.merge()
	case 9:
		w.tops = append(w.tops, w.newLayer(0))
		return w.disk.SetGeneration(group, 0, ashlar.Generation(w.epoch)) // records a loss
	case 10:
		return w.disk.DeleteChunks(group, []wire.ChunkKey{{Layer: k.Layer, Index: k.Index}})
	case 11:
		return w.release(k)
	case 12:
		w.earlier = w.mem.KillClone()
		return nil
	case 13:
		return w.restart()
	case 14:
		if w.rng.IntN(4) == 0 {
			return w.loseBlocks(k)
		}
	}
	return w.write(k)
}

func (w *workload) write(k chunkstore.Key) error {
	w.seq++
	m := &chunkstore.Write{Off: w.offset(), Len: uint32(1 + w.rng.IntN(40<<10)), Zero: w.rng.IntN(6) == 0, ChunkSize: w.chunkSize, Origin: wire.Origin{Owner: 7, Hint: "main:/a"}, Epoch: w.epoch}
	if !m.Zero {
		m.Data = make([]byte, m.Len)
		_, _ = rand.NewChaCha8([32]byte{byte(w.seq), byte(w.seq >> 8)}).Read(m.Data)
		m.Sums = checksum.Append(nil, uint64(m.Off), m.Data)
	}
	table := w.disk.Inflight()
	slot, err := table.Begin(group, w.epoch, w.seq, &wire.Inflight{Session: ashlar.SessionID(1 + w.seq%2), Seq: w.seq, Layer: k.Layer, Chunk: k.Index, Off: m.Off, Len: m.Len})
	if err = errors.Join(err, w.disk.Write(k, m)); err == nil {
		if table.Applied(slot); w.rng.IntN(8) > 0 {
			table.Done(slot)
		}
	}
	return err
}

func (w *workload) release(k chunkstore.Key) error {
	if !w.disk.Has(k) {
		return nil
	}
	err := w.disk.SyncGroup(group)
	cold, encodeErr := w.stripes.Encode(w.disk, k)
	if err = errors.Join(err, encodeErr); err != nil {
		return err
	}
	return chunkstore.Release(w.disk, k, cold)
}

// merge merges a layer and its parent in either direction.
func (w *workload) merge() error {
	layers := slices.Sorted(maps.Keys(w.parents))
	upper, d := layers[w.rng.IntN(len(layers))], w.disk
	lower := w.parents[upper]
	if lower == 0 {
		return nil
	}
	if slices.Contains(w.tops, upper) || w.rng.IntN(2) == 0 {
		w.parents[upper] = w.parents[lower]
		delete(w.parents, lower)
		return errors.Join(
			d.SyncGroup(group), d.Fold(chunkstore.Key{Group: group, Layer: upper}, w.epoch+1, nil),
			d.Take(group, lower, upper, 0, wire.HiddenNone, w.epoch+1, &wire.Origin{}), d.Unstack(group, lower, upper), d.DeleteLayer(group, lower),
		)
	}
	delete(w.parents, upper)
	for child, parent := range w.parents {
		if parent == upper {
			w.parents[child] = lower
		}
	}
	m := &chunkstore.Merger{Disk: d, Group: group, Lower: lower, Upper: upper, Epoch: w.epoch}
	return errors.Join(
		m.Begin(), m.Trim(chunkstore.GenerationAfterTrim(d.Generation(group, lower), true), chunkstore.NoTimeLimit), m.Unhide(),
		m.Copy(0, wire.LayerEnd), m.Release(0, wire.LayerEnd), m.Relink(),
	)
}

// loseBlocks records what a repair does when it finds no source.
func (w *workload) loseBlocks(k chunkstore.Key) error {
	if w.harmed = true; w.rng.IntN(2) == 0 {
		return w.disk.MarkUnreadable(k, w.epoch, w.epoch)
	}
	return chunkstore.MarkUndecided(w.disk, k, []chunkstore.Region{{Off: w.offset() / blockSize * blockSize, Len: 20 * blockSize}}, w.epoch, nil)
}

// restart starts the process again after a clean stop, a kill, a power loss, or the loss of the catalog.
func (w *workload) restart() (err error) {
	switch w.rng.IntN(6) {
	case 0, 1:
		err = w.disk.Close()
	case 2:
		w.harmed, err = true, w.disk.Abandon()
		w.mem = w.mem.CrashClone(w.rng)
	case 3:
		w.harmed, err = true, errors.Join(w.disk.Close(), w.mem.Remove(dir+"/catalog.log"))
	default:
		err = w.disk.Abandon()
	}
	return errors.Join(err, w.open())
}
