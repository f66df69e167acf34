package namespace

import (
	"cmp"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// lostAndFound is the directory in a volume's root for entries whose own directory has left the trash.
	lostAndFound = "lost+found"
	// trashPageBytes bounds the paths and image documents in one page.
	trashPageBytes = 1 << 20
)

// liveVolume returns a volume that is neither deleted nor being rolled back.
func (o trashOp) liveVolume(id ashlar.VolumeID) (*Volume, error) {
	v, err := o.volumeOf(&Inode{Volume: id})
	if err == nil {
		_, err = o.inode(v.Root)
	}
	return v, err
}

// scanEntries returns up to limit entries of a trash with lo <= number < hi, oldest first.
func (o trashOp) scanEntries(v ashlar.VolumeID, lo, hi uint64, limit int) (entries []*trashEntry) {
	if lo >= hi {
		return nil
	}
	o.tx.Scan(key.TrashEntry(v, lo), key.TrashEntry(v, hi), func(k, value []byte) bool {
		e := &trashEntry{id: key.TrashEntryID(k)}
		if err := key.Decode(value, e); err != nil {
			o.damage = ashlar.E(o.name, ashlar.Corrupt, key.String(k), err)
			return false
		}
		entries = append(entries, e)
		return len(entries) < limit
	})
	return entries
}

// inodeIfAny returns an inode, even a trashed one, or nil.
func (o *op) inodeIfAny(ino ashlar.Inode) *Inode {
	i, err := loadInode(o.tx, ino)
	if err != nil {
		o.damage = err
	}
	return i
}

// restorable returns the inode of an entry, or nil if the inode has left the trash permanently.
func (o trashOp) restorable(e *trashEntry) *Inode {
	i := o.inodeIfAny(e.Inode)
	if i != nil && i.Attr.Nlink == 0 {
		if _, ok := o.markOf(e.Inode); !ok {
			return nil
		}
	}
	return i
}

// lastEntry returns the entry for the last name of a deleted inode, or nil.
func (o trashOp) lastEntry(i *Inode) *trashEntry {
	if m, ok := o.markOf(i.Attr.Inode); ok {
		return o.entryOf(i.Volume, m.Entry)
	}
	return nil
}

// trashPaths caches the paths of live and deleted directories. The root has the empty path.
type trashPaths map[ashlar.Inode]string

func (p trashPaths) of(o *op, ino ashlar.Inode) string {
	path, ok := p[ino]
	if ok {
		return path
	}
	path = "/" + lostAndFound
	switch dir := o.inodeIfAny(ino); {
	case dir == nil:
	case isVolumeRoot(dir):
		path = ""
	case dir.Attr.Nlink > 0:
		if l := new(Listed); o.trash().loadTrashRecord(key.Cookie(dir.Parent, dir.Cookie), l) {
			path = joinShort(p.of(o, dir.Parent), l.Name)
		}
	default:
		if e := o.trash().lastEntry(dir); e != nil {
			path = joinShort(p.of(o, e.Parent), e.Name)
		}
	}
	p[ino] = path
	return path
}

// listTrash evaluates wire.ListTrash.
func (o trashOp) listTrash(m *wire.ListTrash) (wire.Message, error) {
	removals, err := o.listRemovals(m)
	if err != nil {
		return nil, err
	}
	page := &wire.TrashPage{Next: removals.Next}
	for n := range removals.Entries {
		page.Entries = append(page.Entries, removals.Entries[n].TrashEntry)
	}
	return page, nil
}

// listRemovals evaluates wire.ListRemovals. One page covers a range of entry numbers.
func (o trashOp) listRemovals(m *wire.ListTrash) (*wire.RemovalPage, error) {
	o.name = "list trash"
	vol, err := o.liveVolume(m.Volume)
	if err != nil {
		return nil, err
	}
	t := o.trashOf(m.Volume)
	hi := t.Last + 1
	if m.Before != 0 {
		hi = min(hi, m.Before)
	}
	page := &wire.RemovalPage{}
	if t.Entries == 0 || hi <= t.First {
		return page, o.damage
	}
	lo := hi - min(hi-t.First, uint64(o.steps(wire.TrashPageMax)))
	if lo > t.First {
		page.Next = lo
	}
	entries, paths, size := o.scanEntries(m.Volume, lo, hi, wire.TrashPageMax), trashPaths{}, 0
	var dir *Inode // of the previous entry
	top := strings.TrimSuffix(m.Path, "/")
	for n := len(entries) - 1; n >= 0; n-- {
		e := entries[n]
		if size > trashPageBytes {
			page.Next = e.id + 1
			break
		}
		if e.Time < m.Since || m.Until != 0 && e.Time > m.Until {
			continue
		}
		path := joinShort(paths.of(o.op, e.Parent), e.Name)
		if rest, ok := strings.CutPrefix(path, top); !ok || rest != "" && rest[0] != '/' {
			continue
		}
		if i := o.restorable(e); i != nil {
			if dir == nil || dir.Attr.Inode != e.Parent {
				dir = o.inodeIfAny(e.Parent)
			}
			shown := wire.Removal{
				TrashEntry: o.showEntry(e, i, path, isImageVolume(vol)), Created: i.Attr.Btime, Removed: cmp.Or(e.MtimeAfter, e.Time),
				Deleter: e.Deleter, Siblings: e.Siblings, Replaced: e.Replaced,
				ParentDeleted: dir != nil && (dir.Attr.Nlink == 0 || e.ParentGen != 0 && e.ParentGen != dir.Attr.Gen),
				Left:          e.Left && (path != top || o.isTaken(dir, e.Name)),
			}
			page.Entries, size = append(page.Entries, shown), size+len(path)+len(shown.Image)
		}
	}
	return page, o.damage
}

// isTaken reports whether a directory, which may be nil, has a name.
func (o trashOp) isTaken(dir *Inode, name string) bool {
	return dir != nil && o.loadTrashRecord(key.Dentry(dir.Attr.Inode, name), new(Dentry))
}

func (o trashOp) showEntry(e *trashEntry, i *Inode, path string, image bool) wire.TrashEntry {
	shown := wire.TrashEntry{
		ID: e.id, Path: path, Inode: e.Inode, Parent: e.Parent, Type: i.Attr.Type, Size: uint64(bytesOf(i)), Owner: i.Attr.UID,
		Deleted: e.Time, DeletedBy: e.UID, Damaged: i.Attr.Size > 0 && o.usesLostGroup(i),
	}
	if x := new(Xattr); image && o.loadTrashRecord(key.Xattr(e.Inode, wire.TrashImageXattr), x) {
		shown.Image = append(shown.Image, x.Value...)
	}
	return shown
}
