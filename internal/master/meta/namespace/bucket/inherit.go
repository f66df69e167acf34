package bucket

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inheritance has the permissions that a new object takes from other files.
type inheritance struct {
	// replaced has the permissions for the successor of an existing object, or is nil.
	replaced   *namespace.Permissions
	windowsACL []byte
	// sources are the files whose data a copy has. The copy gets no further readers.
	sources restrictions
}

// inheritanceOf must be called before the upload ends and the current objects are superseded.
//
// A caller who could write the replaced file leaves it its owner, as a write would. Any other caller
// becomes the owner, as after a rename, so that no user can create a file in another user's name.
func (b *bucketOp) inheritanceOf(m *wire.PutObject, s *slot, current []*version) (h inheritance, err error) {
	if m.Source != 0 {
		h.sources = b.restrictionsOfSource(m.Source)
	}
	if m.Info.Upload != 0 {
		if staging := b.ns.InodeIfAny(m.Info.Upload); staging != nil {
			h.sources = append(h.sources, restrictionsOf(b.ns, staging)...)
		}
	}
	v := latestOf(current)
	if v == nil && len(h.sources) > 0 {
		if hidden := b.newestFile(s.key); hidden != nil { // the copy may bring a deleted object back
			h.sources = append(h.sources, b.restrictionsOfSource(hidden.Attr.Inode)...)
		}
	}
	if v == nil || v.at == inFolder {
		return h, b.ns.Damage
	}
	p := b.ns.PermissionsOf(v.inode)
	if p.Mode &= ashlar.ModePerm; b.ns.CheckAccess(v.inode, namespace.MayWrite) != nil {
		p.UID = b.ns.Cred.UID
	}
	x, _, err := b.ns.FindXattr(v.inode, acl.Windows)
	h.replaced, h.windowsACL = &p, x.Value
	return h, err
}

// restrictionsOfSource returns the limits for the copy of a file. The copy of a file that no longer exists is private.
func (b *bucketOp) restrictionsOfSource(ino ashlar.Inode) restrictions {
	source := b.ns.InodeIfAny(ino)
	if source == nil {
		return slices.Clone(ownerOnly)
	}
	var later restrictions
	if b.ns.ProtectionOf(source).Entries > 0 {
		later = restrictionsOf(b.ns, source)
	}
	return append(later, restriction{File: b.ns.PermissionsOf(source)})
}

// inherit gives the file of a new object in dir its owner, mode and ACLs. The caller writes the inode.
func (b *bucketOp) inherit(i, dir *namespace.Inode, h inheritance) error {
	if h.replaced != nil {
		if err := b.ns.ChownIfFits(i, h.replaced.UID, h.replaced.GID); err != nil {
			return err
		}
		i.Attr.Mode = h.replaced.Mode
		b.ns.StoreACL(i, acl.Access, h.replaced.OfOthers().ACL)
		b.ns.ReplaceXattr(i, acl.Windows, h.windowsACL)
	} else if err := b.ns.InheritPermissions(i, dir, objectMode, objectUmask); err != nil {
		return err
	}
	return b.restrict(i, h.sources, nil)
}
