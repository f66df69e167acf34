package oldstore_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file describes a disk as package oldstore reads it, and as package chunkstore does.

const blockSize = ashlar.BlockSize

// view is what a reader finds on a disk.
type view struct {
	// records describes the groups and their layers.
	records  map[ashlar.PGID]string
	unclean  map[ashlar.PGID]bool
	horizons map[ashlar.SessionID]uint64
	chunks   map[oldstore.Key]*chunkView
	doubtful map[oldstore.Key]bool
	// changes has the chunks that have changed in or after the last epoch of their group. It is nil where that is unknown.
	changes map[ashlar.PGID][]oldstore.Key
}

func newView() *view {
	return &view{
		map[ashlar.PGID]string{}, map[ashlar.PGID]bool{}, map[ashlar.SessionID]uint64{}, map[oldstore.Key]*chunkView{}, map[oldstore.Key]bool{}, map[ashlar.PGID][]oldstore.Key{},
	}
}

type chunkView struct {
	// blocks has "zero", "lost", "torn" or the fingerprint of each block that is not absent.
	blocks map[int]string
	// header describes the header and the end.
	header string
}

const (
	lost = "lost"
	torn = "torn"
)

func (v *view) block(k oldstore.Key, number int) string {
	if c := v.chunks[k]; c != nil {
		return c.blocks[number]
	}
	return ""
}

// readOnly fails every change of a file.
func readOnly(fsys vfs.FS) vfs.FS {
	return errfs.Wrap(fsys, func(op errfs.Op) error {
		if op.Kind&errfs.Mutation&^(errfs.Map|errfs.SyncDir) != 0 {
			panic(fmt.Sprint("the reader changes ", op.Path))
		}
		return nil
	})
}

func readNew(c oldstore.Config, stripes chunkstore.StripeReader) (*view, error) {
	c.FS = readOnly(c.FS)
	d, err := oldstore.Open(c)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	v := newView()
	v.horizons = d.Horizons
	for id, g := range d.Groups {
		v.records[id], v.unclean[id] = describeGroup(g), g.Unclean
		for _, k := range g.Doubtful {
			v.doubtful[k] = true
		}
		changes, known, err := d.Changes(id, g.Config.Epoch-1, math.MaxInt)
		if known {
			v.changes[id] = append([]oldstore.Key{}, changes...)
		}
		if err = errors.Join(err, v.addNewChunks(d, c.FS, id, stripes)); err != nil {
			return nil, err
		}
	}
	return v, nil
}

func describeGroup(g *oldstore.Group) string {
	text := fmt.Sprint(g.Config.Epoch, g.Config.Count(ashlar.InSync), g.LastInSync, g.Adopted, g.Loss)
	for _, id := range slices.Sorted(maps.Keys(g.Layers)) {
		if l := g.Layers[id]; l.Tombstone {
			text += fmt.Sprintln(" layer", id, "merged", l.Parent, l.Hidden)
		} else if l.Generation > 1 || l.Parent != 0 {
			text += fmt.Sprintln(" layer", id, l.Generation, l.Parent, l.Hidden)
		}
	}
	return text
}

func (v *view) addNewChunks(d *oldstore.Disk, fsys vfs.FS, group ashlar.PGID, stripes chunkstore.StripeReader) error {
	for from := (oldstore.Key{Group: group}); ; from.Index++ {
		keys, err := d.Chunks(from, 3)
		if len(keys) == 0 || err != nil {
			return err
		}
		for _, from = range keys {
			c, err := d.Chunk(from)
			if err != nil {
				return err
			}
			if c != nil {
				v.chunks[from] = readNewChunk(c, fsys, stripes)
			}
		}
	}
}

func readNewChunk(c *oldstore.Chunk, fsys vfs.FS, stripes chunkstore.StripeReader) *chunkView {
	v := &chunkView{blocks: map[int]string{}, header: fmt.Sprint(c.Size, c.Origin, c.End)}
	f, err := fsys.Open(c.Path)
	if err == nil {
		defer f.Close()
	}
	for i, b := range c.Blocks {
		data := make([]byte, blockSize)
		// The fingerprint shows whether a read has failed.
		if b.State == oldstore.Cold && stripes != nil {
			_, _ = stripes.ReadStripe(wire.StripeRef{ID: c.Stripe}, uint32(i)*blockSize, data)
		} else if b.State == oldstore.Data {
			_, _ = f.ReadAt(data, c.DataStart+int64(i)*blockSize)
		}
		switch {
		case b.State == oldstore.Absent:
		case b.State == oldstore.Zero:
			v.blocks[i] = "zero"
		case b.State == oldstore.Cold && stripes == nil:
			v.blocks[i] = fmt.Sprint(c.Stripe, wire.Fingerprint{Sum: b.CRC, Hash: b.Hash})
		case b.State != oldstore.Lost && b.Matches(data):
			v.blocks[i] = fmt.Sprint(chunkstore.FingerprintOf(data))
		case b.Torn:
			v.blocks[i] = torn
		default:
			v.blocks[i] = lost
		}
	}
	return v
}

// readOld changes the disk.
func readOld(c chunkstore.Config) (*view, error) {
	d, err := chunkstore.Open(c)
	if err != nil {
		return nil, err
	}
	defer d.Abandon()
	v := newView()
	for _, h := range d.Inflight().Horizons() {
		v.horizons[h.Session] = h.Seq
	}
	for _, r := range d.Groups() {
		id := r.Config.ID
		v.records[id], v.unclean[id] = describeGroup(oldGroup(d, r)), d.Unverified(id)
		for _, k := range d.Suspect(id) {
			v.doubtful[oldstore.Key{Group: id, Layer: k.Layer, Index: k.Index}] = true
		}
		changes, known, changesErr := d.Changes(id, r.Config.Epoch-1, chunkstore.Change{}, math.MaxInt32)
		if known {
			v.changes[id] = []oldstore.Key{}
		}
		for _, c := range changes {
			v.changes[id] = append(v.changes[id], oldstore.Key{Group: id, Layer: c.Layer, Index: c.Index})
		}
		keys, err := d.Keys(id, wire.ChunkKey{}, math.MaxInt32)
		for _, k := range keys {
			err = errors.Join(err, v.addOldChunk(d, chunkstore.Key{Group: id, Layer: k.Layer, Index: k.Index}, c.Stripes != nil))
		}
		if err = errors.Join(err, changesErr); err != nil {
			return nil, err
		}
	}
	return v, nil
}

func oldGroup(d *chunkstore.Disk, r chunkstore.GroupRecord) *oldstore.Group {
	g := &oldstore.Group{Config: r.Config, LastInSync: r.LastInSync, Adopted: r.Adopted, Layers: map[ashlar.LayerID]oldstore.Layer{}}
	for _, s := range d.Stacks(r.Config.ID) {
		g.Layers[s.Layer] = oldstore.Layer{Generation: 1, Parent: s.Parent, Hidden: s.Hidden}
	}
	for _, o := range d.Generations(r.Config.ID) {
		l := g.Layer(o.Layer)
		if l.Generation, l.Tombstone = o.Gen, o.Gen == wire.GenerationMerged; o.Layer == 0 {
			g.Loss = ashlar.Epoch(o.Gen)
		} else {
			g.Layers[o.Layer] = l
		}
	}
	return g
}

func (v *view) addOldChunk(d *chunkstore.Disk, k chunkstore.Key, withStripes bool) error {
	info, exists, err := d.Info(k)
	if !exists || err != nil {
		return err
	}
	states, _, err := chunkstore.ReadableSums(d, k)
	c, end, size := &chunkView{blocks: map[int]string{}}, uint32(0), uint32(len(states))*blockSize
	if err != nil {
		size = ashlar.ChunkSizeMax
	}
	for off := uint32(0); off < size; off += ashlar.IOMax {
		in, ref, err := chunkstore.InspectCold(d, k, off, ashlar.IOMax)
		if withStripes || in == nil {
			in, err = d.Inspect(k, off, ashlar.IOMax)
		}
		if err != nil {
			return err
		}
		end = max(end, in.End)
		for i, b := range in.List {
			if text := describeOldBlock(b, ref.ID); text != "" {
				c.blocks[int(off/blockSize)+i] = text
			}
		}
	}
	c.header, v.chunks[oldstore.Key(k)] = fmt.Sprint(info.ChunkSize, info.Origin, end), c
	return nil
}

func describeOldBlock(b wire.Block, stripe wire.StripeID) string {
	switch {
	case b.State == chunkstore.Absent:
		return ""
	case b.State == chunkstore.Zero:
		return "zero"
	case b.State == chunkstore.Data && b.Data == nil:
		return fmt.Sprint(stripe, b.Fingerprint)
	case b.State == chunkstore.Data:
		return fmt.Sprint(chunkstore.FingerprintOf(b.Data))
	case b.Is(wire.BlockTorn | wire.BlockInterrupted):
		return torn
	}
	return lost
}

// eachBlock calls f for each block that is not absent in one of the views.
func eachBlock(f func(k oldstore.Key, number int) error, views ...*view) error {
	for _, v := range views {
		for _, k := range slices.SortedFunc(maps.Keys(v.chunks), oldstore.Key.Compare) {
			for _, number := range slices.Sorted(maps.Keys(v.chunks[k].blocks)) {
				if err := f(k, number); err != nil {
					return fmt.Errorf("block %d of chunk %v: %w", number, k, err)
				}
			}
		}
	}
	return nil
}

// equals checks that a view of package oldstore agrees with one of package chunkstore.
func (v *view) equals(old *view) error {
	err := eachBlock(func(k oldstore.Key, number int) error {
		// Package chunkstore has further conditions for accepting torn bytes, which it checks only in a repair.
		if got, want := v.block(k, number), old.block(k, number); got != want && (got != lost || want != torn) {
			return fmt.Errorf("it is %q, expected %q", got, want)
		}
		return nil
	}, v, old)
	for k, want := range old.chunks {
		if got := v.chunks[k]; got == nil || got.header != want.header {
			err = errors.Join(err, fmt.Errorf("chunk %v is %+v, expected the header %s", k, got, want.header))
		}
	}
	if got, want := fmt.Sprint(v.records, v.unclean, v.horizons), fmt.Sprint(old.records, old.unclean, old.horizons); got != want {
		err = errors.Join(err, fmt.Errorf("the records are\n%s\nexpected\n%s", got, want))
	}
	return errors.Join(err, v.namesAllChanges(old))
}

// namesAllChanges checks that a comparison with another replica would cover all chunks that it covers with the old view.
func (v *view) namesAllChanges(old *view) (err error) {
	for k := range old.doubtful {
		if !v.doubtful[k] {
			err = errors.Join(err, fmt.Errorf("chunk %v is not doubtful", k))
		}
	}
	for id, got := range v.changes {
		if old.changes[id] == nil {
			err = errors.Join(err, fmt.Errorf("the changes of group %d count as known", id))
		}
		for _, k := range old.changes[id] {
			if !v.doubtful[k] && !slices.Contains(got, k) {
				err = errors.Join(err, fmt.Errorf("the changes omit chunk %v", k))
			}
		}
	}
	return err
}
