package namespace

import "github.com/ashlarfs/ashlar"

// CloneUnnamed returns a file without a name that has the content, the owner and the attributes of another
// file. It counts towards the same quotas. It may fail with a NeedLayerChange. The caller writes the clone.
func (o *Op) CloneUnnamed(src *Inode) (*Inode, error) {
	if err := o.chargeAll(&ashlar.Attr{Project: src.Attr.Project, UID: src.Attr.UID, GID: src.Attr.GID}, 1, BytesOf(src)); err != nil {
		return nil, err
	}
	tops, err := o.freeze(src)
	if err != nil {
		return nil, err
	}
	return o.cloneFrozen(src, tops)
}

// cloneFrozen ends the freeze of a file, and returns its clone, which has no name. The caller counts and writes the clone.
func (o *Op) cloneFrozen(src *Inode, tops []ashlar.LayerID) (*Inode, error) {
	caller := o.Cred
	o.Cred = &ashlar.Cred{} // to keep the owner and all attributes
	i, err := o.copyInode(src, src)
	if o.Cred = caller; err != nil {
		return nil, err
	}
	i.Attr.Nlink = 0
	return i, o.share(src, i, tops)
}

// CloneData gives a new file the size and the data of another file. It may fail with a NeedLayerChange. The caller writes the new file.
func (o *Op) CloneData(src, i *Inode) error {
	if err := o.SetSize(i, src.Attr.Size); err != nil {
		return err
	}
	tops, err := o.freeze(src)
	if err != nil {
		return err
	}
	return o.share(src, i, tops)
}
