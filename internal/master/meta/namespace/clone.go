package namespace

import (
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// clone evaluates wire.Clone. If the source has data, its layer is frozen first (NeedLayerChange). The source and the
// clone then each get a new top layer.
func (o *Op) clone(m *wire.Clone) (wire.Message, error) {
	o.Name = "clone"
	src, err := o.File(m.Source)
	if err != nil {
		return nil, err
	}
	if err := o.CheckAccess(src, MayRead); err != nil {
		return nil, err
	}
	dir, err := o.Directory(m.Parent)
	if err != nil {
		return nil, err
	}
	if err := o.checkNewName(m.Name); err != nil {
		return nil, err
	}
	if src.Volume != dir.Volume {
		return nil, o.Fail(ashlar.CrossVolume, "")
	}
	d, ok, err := o.Find(dir, m.Name)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return o.cloneNew(m, src, dir)
	case !m.Replace:
		return nil, o.Fail(ashlar.Exist, m.Name)
	case d.Type == ashlar.TypeDir:
		return nil, o.Fail(ashlar.IsDir, m.Name)
	case Shared(o.Tx, d.Inode):
		return nil, o.Reject(ashlar.Busy, "the destination file is open")
	}
	return o.cloneOver(src, d.Inode)
}

// cloneInto evaluates wire.CloneInto.
func (o *Op) cloneInto(m *wire.CloneInto) (wire.Message, error) {
	o.Name = "clone"
	src, err := o.File(m.Source)
	if err != nil {
		return nil, err
	}
	if err := o.CheckAccess(src, MayRead); err != nil {
		return nil, err
	}
	if dst, err := o.File(m.Target); err == nil && dst.Volume == src.Volume { // cloneOver refuses other targets
		if err := o.CheckSamePool(src, dst); err != nil {
			return nil, err
		}
	}
	return o.cloneOver(src, m.Target)
}

// cloneNew makes a file with the source's data.
func (o *Op) cloneNew(m *wire.Clone, src, dir *Inode) (wire.Message, error) {
	if err := o.CheckCreate(dir); err != nil {
		return nil, err
	}
	if err := o.countClone(src, dir); err != nil {
		return nil, err
	}
	from, err := o.Snapshots().cloneSource(src)
	if err != nil {
		return nil, err
	}
	tops, err := o.freeze(from)
	if err != nil {
		return nil, err
	}
	i, err := o.copyInode(src, dir)
	if err != nil {
		return nil, err
	}
	if err := o.share(from, i, tops); err != nil {
		return nil, err
	}
	o.AddLink(dir, m.Name, i, true)
	o.Put(i)
	o.Put(dir)
	o.Log("clone").Inode(m.Source).Text("to").Name(m.Parent, m.Name).Text("inode").Inode(i.Attr.Inode)
	e := o.entry(i)
	e.Created = true
	return e, nil
}

// countClone counts the inode that copyInode is about to make. Root's clone keeps the source's owners.
// Like root's chown, it may exceed their quotas.
func (o *Op) countClone(src, dir *Inode) error {
	o.UseVolumeOf(dir)
	a := &ashlar.Attr{Project: dir.Attr.Project, UID: o.Cred.UID, GID: o.Cred.GID}
	if o.keepsOwner(src) {
		a.UID, a.GID = src.Attr.UID, src.Attr.GID
	}
	if o.Cred.UID != 0 {
		return o.chargeAll(a, 1, BytesOf(src))
	}
	o.owners().addToOwners(a, 1, BytesOf(src))
	return o.charge(a.Project, 1, BytesOf(src))
}

// keepsOwner reports whether the caller's clone of a file has the file's user and group.
func (o *Op) keepsOwner(src *Inode) bool { return o.Cred.UID == 0 || o.Cred.UID == src.Attr.UID }

// cloneOver gives a file the source's data in place of its own.
func (o *Op) cloneOver(src *Inode, ino ashlar.Inode) (wire.Message, error) {
	i, err := o.changeableFile(ino)
	if err != nil {
		return nil, err
	}
	if err := o.CheckAccess(i, MayWrite); err != nil {
		return nil, err
	}
	switch {
	case i.Volume != src.Volume:
		return nil, o.Fail(ashlar.CrossVolume, "")
	case i.Attr.Inode == src.Attr.Inode:
		return nil, o.Reject(ashlar.Invalid, "the source and the destination are the same file")
	case o.Env.Opens.OpenElsewhere(i.Attr.Inode, o.Session):
		return nil, o.Reject(ashlar.Busy, "the destination file is open on another client") // a late write would be lost
	}
	if err := o.SetSize(i, src.Attr.Size); err != nil {
		return nil, err
	}
	from, err := o.Snapshots().cloneSource(src)
	if err != nil {
		return nil, err
	}
	if from.Attr.Inode == ino { // a snapshot of the same file, which still shares its data
		return nil, o.Snapshots().unshare(i)
	}
	tops, err := o.freeze(from)
	if err != nil {
		return nil, err
	}
	o.discard(i)
	if err := o.share(from, i, tops); err != nil {
		return nil, err
	}
	o.contentChanged(i)
	o.Touch(i)
	o.Put(i)
	o.Log("clone").Inode(src.Attr.Inode).Text("over").Inode(i.Attr.Inode)
	return o.named(i), nil
}

// freeze returns the two new top layers of a frozen file, or fails with the NeedLayerChange that freezes it.
// A file without data needs none.
func (o *Op) freeze(i *Inode) ([]ashlar.LayerID, error) {
	if !i.LayerChanging {
		if i.Attr.Size == 0 || len(i.Object.Layout.Segments) == 0 {
			return nil, nil
		}
		if err := o.mayFreeze(i.Object.Layer); err != nil {
			return nil, err
		}
		return nil, newFreeze(i, i.Object.Gen+1, nil)
	}
	var r layerChange
	if err := o.loadLayerChange(i, &r); err != nil {
		return nil, err
	}
	if len(r.Tops) == 0 || o.Env.LayerChangeDone == nil || !o.Env.LayerChangeDone(i.Object.Layer, r.Gen) {
		return nil, pendingNeed(i, &r)
	}
	return r.Tops, nil
}

// StackMax is the most layers that lie under that of a file: reading a hole asks each of
// them.
const StackMax = 1024

// mayFreeze fails if there are as many layers under one as may be.
func (o *Op) mayFreeze(id ashlar.LayerID) error {
	for n := 1; ; n++ {
		l, ok, err := o.layer(id)
		if err != nil || !ok || l.Parent == 0 {
			return err
		}
		if n == StackMax {
			return o.Reject(ashlar.TooManyLinks, "the file has too many snapshots or clones, including those in the trash, or too many deleted snapshots are still being merged")
		}
		id = l.Parent
	}
}

// newFreeze is the NeedLayerChange of a freeze. BeginLayerChange chooses the layers that will
// lie over the file's.
func newFreeze(i *Inode, gen ashlar.Generation, tops []ashlar.LayerID) *NeedLayerChange {
	n := &NeedLayerChange{
		Inode: i.Attr.Inode, Layer: i.Object.Layer, Gen: gen, Size: i.Attr.Size, Freeze: true, Pending: len(tops) > 0,
	}
	for _, g := range i.Object.Layout.AllGroups() {
		n.Cuts = append(n.Cuts, wire.Cut{Group: g, Layer: n.Layer, Gen: gen, Heads: tops})
	}
	return n
}

// share ends the freeze of a file. The file gets the first top layer, and another file gets the second.
// tops is empty if the file had no data.
func (o *Op) share(src, to *Inode, tops []ashlar.LayerID) error {
	to.Object = wire.Object{Gen: 1, Layout: src.Object.Layout}
	if len(tops) == 0 {
		place, err := o.pools().destinationOf(src)
		if err != nil {
			return err
		}
		p := ashlar.PartitionOf(to.Attr.Inode)
		id, err := key.Next(o.Tx, p, key.CounterID)
		to.Object = o.freshObject(ashlar.InPartition[ashlar.LayerID](p, id), place)
		return err
	}
	if err := o.stack(src, tops, to.Attr.Inode); err != nil {
		return err
	}
	to.Object.Layer = tops[1]
	o.switchToTop(src, tops)
	o.Put(src)
	return nil
}

// switchToTop moves a frozen file to its new top layer.
func (o *Op) switchToTop(i *Inode, tops []ashlar.LayerID) {
	o.Tx.Delete(key.LayerChange(i.Object.Layer))
	i.Object.Layer, i.Object.Gen, i.LayerChanging = tops[0], 1, false
}

// endFreeze ends a freeze that has made no clone. The second top layer passes to a restore's pending copy,
// to an old S3 version, or to the snapshots that share the file's data. Otherwise it is deleted.
func (o *Op) endFreeze(i *Inode, r *layerChange) error {
	if to, err := o.takePendingCopy(r.Tops); err != nil {
		return err
	} else if to != nil {
		err := o.share(i, to, r.Tops)
		o.pools().useLayout(to)
		o.Put(to)
		return err
	}
	if r.KeepsVersion {
		tops := r.Tops
		newClone := func() (*Inode, error) { // no quota refuses it
			clone, err := o.cloneFrozen(i, tops)
			if err == nil {
				o.Count(clone, 1)
			}
			return clone, err
		}
		if kept, err := o.hooks().KeepVersion(o, i, newClone); kept || err != nil {
			return err
		}
	}
	groups := i.Object.Layout.AllGroups()
	if err := o.stack(i, r.Tops, 0); err != nil {
		return err
	}
	o.switchToTop(i, r.Tops)
	passed, err := o.Snapshots().passToHolder(i, wire.Object{Layer: r.Tops[1], Gen: 1, Layout: i.Object.Layout})
	if o.Put(i); passed || err != nil {
		return err
	}
	return o.drop(r.Tops[1], groups)
}

// copyInode makes the inode of a clone: whose it is, its mode and attributes are
// the source's as far as the caller could set them. A clone in another group, or without
// the source's ACL, loses the permissions that would admit further users.
func (o *Op) copyInode(src, dir *Inode) (*Inode, error) {
	p := ashlar.PartitionOf(dir.Attr.Inode)
	id, err := o.numbers(p, 1)
	if err != nil {
		return nil, err
	}
	i := &Inode{Volume: src.Volume, Attr: src.Attr}
	a := &i.Attr
	a.Inode, a.Gen, a.Nlink, a.Project, a.Version = ashlar.InPartition[ashlar.Inode](p, id), 1, 1, dir.Attr.Project, 1
	a.Ctime, a.Btime = o.Env.Now, o.Env.Now
	a.Flags &^= ashlar.Linkable | ashlar.HasCapability | ashlar.Denied | ashlar.WriteOnce | ashlar.Held
	owner := o.keepsOwner(src)
	if !owner {
		a.UID, a.GID = o.Cred.UID, o.Cred.GID
		a.Mode &^= ashlar.ModeSetuid | ashlar.ModeSetgid
		a.Flags &^= ashlar.HasACL
		a.Mode = acl.Permissions{GID: a.GID, Mode: a.Mode}.LimitedTo(o.PermissionsOf(src).OfOthers())
	}
	o.copyXattrs(src, i, owner)
	return i, nil
}

// copyXattrs copies the attributes that the caller could set on a file that is
// its own; access control lists only if it was before.
func (o *Op) copyXattrs(src, to *Inode, owner bool) {
	if src.Xattrs == 0 && src.Attr.Flags&ashlar.HasACL == 0 {
		return
	}
	type pair struct {
		name  string
		value []byte
	}
	var all []pair
	lo, hi := key.Range64(key.KindXattr, src.Attr.Inode)
	o.Tx.Scan(lo, hi, func(k, v []byte) bool {
		name := string(k[len(lo):])
		if o.Cred.UID == 0 || strings.HasPrefix(name, "user.") || owner && (aclFlags[name] != 0 || name == acl.Windows) {
			all = append(all, pair{name, append([]byte(nil), v...)})
		}
		return true
	})
	for _, x := range all {
		o.SetKey(key.Xattr(to.Attr.Inode, x.name), x.value)
		to.Xattrs++
		if x.name == capability {
			to.Attr.Flags |= ashlar.HasCapability
		}
	}
}

// NeedVersionFreeze returns the NeedLayerChange of a freeze that ends with BucketHooks.KeepVersion.
func (o *Op) NeedVersionFreeze(i *Inode) error {
	if i.LayerChanging {
		var r layerChange
		if err := o.loadLayerChange(i, &r); err != nil {
			return err
		}
		return pendingNeed(i, &r)
	}
	if err := o.mayFreeze(i.Object.Layer); err != nil {
		return err
	}
	n := newFreeze(i, i.Object.Gen+1, nil)
	n.KeepsVersion = true
	return n
}

// RevokeGrants moves a file to a new layer. Write grants do not expire, but they name the old
// layer, which is frozen. It fails with a NeedLayerChange until every group has frozen it.
func (o *Op) RevokeGrants(i *Inode) error {
	tops, err := o.freeze(i)
	if err != nil || len(tops) == 0 {
		return err
	}
	return o.endFreeze(i, &layerChange{Tops: tops})
}
