package trash

import (
	"cmp"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// lostAndFound is the directory in a volume's root for entries whose own directory has left the trash.
	lostAndFound = "lost+found"
	// pageBytes bounds the paths and image documents in one page.
	pageBytes = 1 << 20
)

// liveVolume returns a volume that is neither deleted nor being rolled back.
func liveVolume(o *namespace.Op, id ashlar.VolumeID) (*namespace.Volume, error) {
	v, err := o.Volume(id)
	if err == nil {
		_, err = o.Inode(v.Root)
	}
	return v, err
}

// scanEntries returns up to limit entries of a trash with lo <= number < hi, oldest first.
func scanEntries(o *namespace.Op, v ashlar.VolumeID, lo, hi uint64, limit int) (entries []*namespace.TrashEntry) {
	if lo >= hi {
		return nil
	}
	o.Tx.Scan(key.TrashEntry(v, lo), key.TrashEntry(v, hi), func(k, value []byte) bool {
		e := &namespace.TrashEntry{ID: key.TrashEntryID(k)}
		if err := key.Decode(value, e); err != nil {
			o.Damage = ashlar.E(o.Name, ashlar.Corrupt, key.String(k), err)
			return false
		}
		entries = append(entries, e)
		return len(entries) < limit
	})
	return entries
}

// restorable returns the inode of an entry, or nil if the inode has left the trash permanently.
func restorable(o *namespace.Op, e *namespace.TrashEntry) *namespace.Inode {
	i := o.InodeIfAny(e.Inode)
	if i != nil && i.Attr.Nlink == 0 {
		if _, ok := o.Trash().Mark(e.Inode); !ok {
			return nil
		}
	}
	return i
}

// dirPaths caches the paths of live and deleted directories. The root has the empty path.
type dirPaths map[ashlar.Inode]string

func (p dirPaths) of(o *namespace.Op, ino ashlar.Inode) string {
	path, ok := p[ino]
	if ok {
		return path
	}
	path = "/" + lostAndFound
	switch dir := o.InodeIfAny(ino); {
	case dir == nil:
	case namespace.IsVolumeRoot(dir):
		path = ""
	case dir.Attr.Nlink > 0:
		if l := new(namespace.Listed); o.Load(key.Cookie(dir.Parent, dir.Cookie), l) {
			path = namespace.JoinShort(p.of(o, dir.Parent), l.Name)
		}
	default:
		if e := o.Trash().LastEntry(dir); e != nil {
			path = namespace.JoinShort(p.of(o, e.Parent), e.Name)
		}
	}
	p[ino] = path
	return path
}

// listTrash evaluates wire.ListTrash.
func listTrash(o *namespace.Op, m *wire.ListTrash) (wire.Message, error) {
	removals, err := listRemovals(o, m)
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
func listRemovals(o *namespace.Op, m *wire.ListTrash) (*wire.RemovalPage, error) {
	o.Name = "list trash"
	vol, err := liveVolume(o, m.Volume)
	if err != nil {
		return nil, err
	}
	t := o.Trash().Record(m.Volume)
	hi := t.Last + 1
	if m.Before != 0 {
		hi = min(hi, m.Before)
	}
	page := &wire.RemovalPage{}
	if t.Entries == 0 || hi <= t.First {
		return page, o.Damage
	}
	lo := hi - min(hi-t.First, uint64(o.Steps(wire.TrashPageMax)))
	if lo > t.First {
		page.Next = lo
	}
	entries, paths, size := scanEntries(o, m.Volume, lo, hi, wire.TrashPageMax), dirPaths{}, 0
	var dir *namespace.Inode // of the previous entry
	top := strings.TrimSuffix(m.Path, "/")
	for n := len(entries) - 1; n >= 0; n-- {
		e := entries[n]
		if size > pageBytes {
			page.Next = e.ID + 1
			break
		}
		if e.Time < m.Since || m.Until != 0 && e.Time > m.Until {
			continue
		}
		path := namespace.JoinShort(paths.of(o, e.Parent), e.Name)
		if rest, ok := strings.CutPrefix(path, top); !ok || rest != "" && rest[0] != '/' {
			continue
		}
		if i := restorable(o, e); i != nil {
			if dir == nil || dir.Attr.Inode != e.Parent {
				dir = o.InodeIfAny(e.Parent)
			}
			shown := wire.Removal{
				TrashEntry: showEntry(o, e, i, path, namespace.IsImageVolume(vol)), Created: i.Attr.Btime, Removed: cmp.Or(e.MtimeAfter, e.Time),
				Deleter: e.Deleter, Siblings: e.Siblings, Replaced: e.Replaced,
				ParentDeleted: dir != nil && (dir.Attr.Nlink == 0 || e.ParentGen != 0 && e.ParentGen != dir.Attr.Gen),
				Left:          e.Left && (path != top || isTaken(o, dir, e.Name)),
			}
			page.Entries, size = append(page.Entries, shown), size+len(path)+len(shown.Image)
		}
	}
	return page, o.Damage
}

// isTaken reports whether a directory, which may be nil, has a name.
func isTaken(o *namespace.Op, dir *namespace.Inode, name string) bool {
	return dir != nil && o.Load(key.Dentry(dir.Attr.Inode, name), new(namespace.Dentry))
}

func showEntry(o *namespace.Op, e *namespace.TrashEntry, i *namespace.Inode, path string, image bool) wire.TrashEntry {
	shown := wire.TrashEntry{
		ID: e.ID, Path: path, Inode: e.Inode, Parent: e.Parent, Type: i.Attr.Type, Size: uint64(namespace.BytesOf(i)), Owner: i.Attr.UID,
		Deleted: e.Time, DeletedBy: e.UID, Damaged: i.Attr.Size > 0 && o.UsesLostGroup(i),
	}
	if x := new(namespace.Xattr); image && o.Load(key.Xattr(e.Inode, wire.TrashImageXattr), x) {
		shown.Image = append(shown.Image, x.Value...)
	}
	return shown
}
