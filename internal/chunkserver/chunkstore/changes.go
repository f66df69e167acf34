package chunkstore

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Change says that a chunk was changed or deleted. It is also a position in the list of changes.
type Change struct {
	// Epoch is at least the ChangedEpoch of the chunk's header. Like a truncation, a deletion has the
	// epoch after the one in which it was made.
	Epoch ashlar.Epoch
	wire.ChunkKey
	// Deleted says that the chunk was removed. It may have been created again since.
	Deleted bool
}

// Next returns the position after c.
func (c Change) Next() Change {
	if c.Deleted = !c.Deleted; !c.Deleted {
		c.Index++
	}
	return c
}

func compareChanges(a, b Change) int {
	switch c := cmp.Or(cmp.Compare(a.Epoch, b.Epoch), compareChunkKeys(a.ChunkKey, b.ChunkKey)); {
	case c != 0 || a.Deleted == b.Deleted:
		return c
	case a.Deleted:
		return 1
	}
	return -1
}

// Changes returns up to limit changes of a group that have an epoch above since, in order, from a
// position on. The first page starts at the zero Change. A chunk that changes again moves to a later
// position. If known is false, the disk cannot tell, and the caller must compare all chunks.
func (d *Disk) Changes(g ashlar.PGID, since ashlar.Epoch, from Change, limit int) (list []Change, known bool, err error) {
	if err := d.Failed(); err != nil {
		return nil, false, err
	}
	keys := slices.Collect(d.groupKeys(g))
	v := d.inventory
	v.mu.Lock()
	defer v.mu.Unlock()
	if since < v.horizon[g] {
		return nil, false, nil
	}
	list = slices.Clone(v.deletions[g])
	for _, k := range keys {
		if e := v.lookup(k); e != nil {
			list = append(list, Change{Epoch: e.header, ChunkKey: k.inGroup()})
		}
	}
	list = slices.DeleteFunc(list, func(c Change) bool { return c.Epoch <= since || compareChanges(c, from) < 0 })
	slices.SortFunc(list, compareChanges)
	list = slices.Compact(list)
	return list[:min(limit, len(list))], true, nil
}

// ForgetDeletions forgets the deletions of a group up to an epoch. Changes can then no longer tell
// what happened since an earlier epoch. It does not wait for the disk.
func (d *Disk) ForgetDeletions(g ashlar.PGID, upTo ashlar.Epoch) {
	v := d.inventory
	v.mu.Lock()
	defer v.mu.Unlock()
	v.horizon[g] = max(v.horizon[g], upTo)
	v.deletions[g] = slices.DeleteFunc(v.deletions[g], func(c Change) bool { return c.Epoch <= upTo })
}

// ChangedEpoch returns an upper bound for the ChangedEpoch in a chunk's header, without opening the
// chunk. known is false if the header must be read.
func (d *Disk) ChangedEpoch(k Key) (epoch ashlar.Epoch, known bool) {
	v := d.inventory
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.lookup(k)
	if e == nil || e.partial || e.missing {
		return 0, false
	}
	return e.header, e.header != 0
}

// Totals summarizes the chunks of a group, including those whose file is missing.
type Totals struct {
	Chunks uint64
	// Bytes is the size of their data. It is an estimate while the catalog is rebuilt.
	Bytes uint64
	// Digest is the sum of the NameDigest of all chunks, modulo 2^64.
	Digest uint64
	// Deletions is the number of deletions that are remembered.
	Deletions uint64
}

// Totals returns the totals of a group without reading the disk. known is false while the catalog
// lacks some of the group's names.
func (d *Disk) Totals(g ashlar.PGID) (t Totals, known bool) {
	for k := range d.groupKeys(g) {
		t.Chunks++
		t.Digest += NameDigest(k.inGroup())
		for _, b := range d.inventory.about(k).bounds {
			t.Bytes += uint64(bits.OnesCount32(b.written)) * ashlar.RegionSize
		}
	}
	d.inventory.mu.Lock()
	defer d.inventory.mu.Unlock()
	t.Deletions = uint64(len(d.inventory.deletions[g]))
	return t, true
}

// NameDigest returns the hash of a chunk's name. It is stored and sent to other nodes, so it must
// never change.
func NameDigest(k wire.ChunkKey) uint64 {
	var b [12]byte
	binary.LittleEndian.PutUint64(b[:], uint64(k.Layer))
	binary.LittleEndian.PutUint32(b[8:], k.Index)
	sum := sha256.Sum256(b[:])
	return binary.LittleEndian.Uint64(sum[:])
}

// noteChanged raises the epoch under which Changes lists a chunk.
func (v *inventory) noteChanged(k Key, epoch ashlar.Epoch) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.lookup(k); e != nil {
		e.header = max(e.header, epoch)
	}
}

// noteDeleted remembers the deletion of a chunk.
func (d *Disk) noteDeleted(k Key) {
	v := d.inventory
	v.mu.Lock()
	defer v.mu.Unlock()
	v.deletions[k.Group] = append(v.deletions[k.Group], Change{d.nextEpoch(k.Group), k.inGroup(), true})
}

// nextEpoch returns the epoch after the last one that the disk knows of a group.
func (d *Disk) nextEpoch(g ashlar.PGID) ashlar.Epoch {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	return d.groups.recs[g].Config.Epoch + 1
}
