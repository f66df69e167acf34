package chunkstore

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// deletionsMax is the number of deletions that are remembered for a group.
	deletionsMax = 1 << 20
	// deletionEpochsMax is the number of epochs that they may have.
	deletionEpochsMax = 256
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
		c.ChunkKey = after(c.ChunkKey)
	}
	return c
}

func compareChanges(a, b Change) int {
	switch c := cmp.Or(cmp.Compare(a.Epoch, b.Epoch), a.Compare(b.ChunkKey)); {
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
	v := d.catalog
	if !v.knows(g, since) {
		return nil, false, nil
	}
	if from.Epoch <= since {
		from = Change{Epoch: since + 1}
	}
	fromDeleted := from
	if fromDeleted.Deleted = true; from.Deleted {
		from = from.Next()
	}
	list, err = v.changesFrom(g, from, limit)
	if err != nil {
		return nil, false, err
	}
	deleted, err := v.changesFrom(g, fromDeleted, limit)
	if err != nil || !v.knows(g, since) {
		return nil, false, err
	}
	list = append(list, deleted...)
	slices.SortFunc(list, compareChanges)
	return list[:min(limit, len(list))], true, nil
}

// knows reports whether the catalog has all changes of a group above an epoch.
func (v *catalog) knows(g ashlar.PGID, since ashlar.Epoch) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.groups[g]
	return s == nil || since >= s.horizon
}

// ForgetDeletions forgets the deletions of a group up to an epoch. Changes can then no longer tell
// what happened since an earlier epoch. It does not wait for the disk.
func (d *Disk) ForgetDeletions(g ashlar.PGID, upTo ashlar.Epoch) {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	d.catalog.forgetDeletions(g, upTo)
}

// forgetDeletions raises the horizon of a group. v.mu must be held.
func (v *catalog) forgetDeletions(id ashlar.PGID, upTo ashlar.Epoch) {
	g := v.group(id)
	if upTo <= g.horizon {
		return
	}
	g.horizon = upTo
	v.enqueueGroup(id)
	for len(g.deleted) > 0 && g.deleted[0].epoch <= upTo {
		g.deleted, g.trim = g.deleted[1:], true
	}
	var forgotten []groupChange
	v.deletions.Ascend(groupChange{group: id}, func(c groupChange) bool {
		if c.group != id || c.Epoch > upTo {
			return false
		}
		forgotten = append(forgotten, c)
		return true
	})
	for _, c := range forgotten {
		v.deletions.Delete(c)
	}
}

// noteDeletion remembers the deletion of a chunk. If a group has too many, its oldest epochs are
// forgotten. v.mu must be held.
func (v *catalog) noteDeletion(k Key) {
	g, epoch := v.group(k.Group), v.d.nextEpoch(k.Group)
	if epoch <= g.horizon {
		return
	}
	c := groupChange{k.Group, Change{epoch, k.inGroup(), true}}
	v.deletions.Set(c)
	v.queue.deletions = append(v.queue.deletions, c)
	if n := len(g.deleted); n == 0 || g.deleted[n-1].epoch < epoch {
		g.deleted = append(g.deleted, deletedIn{epoch: epoch})
	}
	g.deleted[len(g.deleted)-1].count++
	v.enqueueGroup(k.Group)
	for g.deletions() > deletionsMax || len(g.deleted) > deletionEpochsMax {
		v.forgetDeletions(k.Group, g.deleted[0].epoch)
	}
}

func (g *groupState) deletions() (n uint64) {
	for _, d := range g.deleted {
		n += uint64(d.count)
	}
	return n
}

// ChangedEpoch returns an upper bound for the ChangedEpoch in a chunk's header, without opening the
// chunk. known is false if the header must be read.
func (d *Disk) ChangedEpoch(k Key) (epoch ashlar.Epoch, known bool) {
	e, _ := d.catalog.lock(k) // reading the header reports a failed disk
	defer d.catalog.unlock(e)
	if !e.isLive() || e.partial || e.unread || e.missing || e.header == 0 {
		return 0, false
	}
	return e.header, true
}

// Totals summarizes the chunks of a group, including those whose file is missing.
type Totals struct {
	Chunks uint64
	// Bytes is the size of their blocks of data. After an upgrade it is an estimate until the files are read.
	Bytes uint64
	// LocalBytes is the part of Bytes that is not cold.
	LocalBytes uint64
	// Partial says that Bytes lacks chunks which a rebuild of the catalog has not read yet.
	Partial bool
	// Digest is the sum of the NameDigest of all chunks, modulo 2^64.
	Digest uint64
	// Deletions is the number of deletions that are remembered.
	Deletions uint64

	unread uint64
}

// Totals returns the totals of a group without reading the disk. known is false while the catalog
// lacks some of the group's names.
func (d *Disk) Totals(g ashlar.PGID) (t Totals, known bool) {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	s := d.catalog.groups[g]
	if s == nil {
		return Totals{}, true
	}
	return Totals{
		Chunks: s.chunks, Bytes: s.blocks * block, LocalBytes: (s.blocks - min(s.blocks, s.cold)) * block, Digest: s.digest, Deletions: s.deletions(),
		Partial: !s.allListed() || s.unread > 0 && s.rebuiltIn != 0, unread: s.unread,
	}, s.allListed()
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

// nextEpoch returns the epoch after the last one that the disk knows of a group.
func (d *Disk) nextEpoch(g ashlar.PGID) ashlar.Epoch {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	return d.groups.recs[g].Config.Epoch + 1
}
