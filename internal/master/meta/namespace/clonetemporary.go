package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// temporaryCookie marks a temporary clone. No directory entry has this cookie.
const temporaryCookie = 2

// TemporaryClonesMax limits the temporary clones of a file. Any reader can make them, and each
// keeps a layer and the data that the file overwrites.
const TemporaryClonesMax = 16

// IsTemporaryClone reports whether an inode was made by wire.CloneTemporary.
func IsTemporaryClone(i *Inode) bool { return i.Cookie == temporaryCookie && i.Attr.Nlink == 0 }

// cloneTemporary evaluates wire.CloneTemporary. The clone is an orphan, so it ends like any deleted open file.
func (o *Op) cloneTemporary(m *wire.CloneTemporary) (wire.Message, error) {
	o.Name = "take a temporary snapshot"
	src, err := o.File(m.Source)
	if err != nil {
		return nil, err
	}
	if err := o.CheckAccess(src, MayRead); err != nil {
		return nil, err
	}
	if wire.InSnapshot(m.Source) || IsTemporaryClone(src) {
		return nil, o.Reject(ashlar.Invalid, "the file is a snapshot already")
	}
	if !HasData(src) {
		return &wire.Entry{}, nil
	}
	if err := o.checkTemporaryClones(src.Object.Layer); err != nil {
		return nil, err
	}
	tops, err := o.freeze(src)
	if err != nil {
		return nil, err
	}
	p, now := ashlar.PartitionOf(m.Source), o.Env.Now
	id, err := o.numbers(p, 1)
	if err != nil {
		return nil, err
	}
	i := &Inode{Volume: src.Volume, Cookie: temporaryCookie, Attr: ashlar.Attr{
		Inode: ashlar.InPartition[ashlar.Inode](p, id), Gen: 1, Version: 1, Type: ashlar.TypeFile, Size: src.Attr.Size,
		Mode: 0o400, Flags: ashlar.WriteOnce, UID: o.Cred.UID, GID: o.Cred.GID, Atime: now, Mtime: now, Ctime: now, Btime: now,
	}}
	o.Count(i, 1)
	if err := o.share(src, i, tops); err != nil {
		return nil, err
	}
	key.StoreMark(o.Tx, key.Orphan(i.Attr.Inode))
	o.Put(i)
	o.Log("clone").Inode(m.Source).Text("to temporary inode").Inode(i.Attr.Inode)
	e := o.entry(i)
	e.Created = true
	return e, nil
}

// checkTemporaryClones fails if TemporaryClonesMax temporary clones branch off the stack below a layer.
func (o *Op) checkTemporaryClones(id ashlar.LayerID) error {
	for clones := 0; id != 0; {
		l, _, err := o.layer(id)
		if err != nil {
			return err
		}
		for _, child := range l.Children {
			top, _, err := o.layer(child)
			if err != nil {
				return err
			}
			if i, err := LoadInode(o.Tx, top.Inode); err != nil {
				return err
			} else if i != nil && IsTemporaryClone(i) {
				clones++
			}
		}
		if clones >= TemporaryClonesMax {
			return o.Reject(ashlar.TooManyLinks, "too many exports of this image are in progress; wait until one has ended")
		}
		id = l.Parent
	}
	return nil
}
