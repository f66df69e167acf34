package namespace

import (
	"cmp"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The directory of a new bucket has the mode 0700, because the file protocols do not know who may use the
// bucket. S3 requests have passed the key's rights or the policy, so they see the mode in
// wire.BucketModeXattr instead, until a user sets the directory's mode.

// makePrivate closes the new directory of a bucket. The caller writes the inode.
func (o *op) makePrivate(dir *Inode) error {
	o.replaceXattr(dir, wire.BucketModeXattr, wire.BucketModeValue(dir.Attr.Mode))
	dir.Attr.Mode &^= 0o077
	return o.chmodACL(dir)
}

// permissionsOverS3 returns the permissions that S3 requests see on the directory of a bucket.
func (o *op) permissionsOverS3(dir *Inode) permissions {
	p := o.permissionsOf(dir)
	if p.Mode&0o077 != 0 {
		return p
	}
	x, _, err := o.findXattr(dir, wire.BucketModeXattr)
	o.damage = cmp.Or(o.damage, err)
	if mode, err := strconv.ParseUint(string(x.Value), 8, 9); err == nil {
		p.Mode |= uint16(mode) & 0o077
		if l := p.ofOthers().ACL; l != nil {
			p.ACL = l.WithMode(p.Mode).Encode()
		}
	}
	return p
}

// applyModeToS3 is called when a user sets a mode. The caller writes the inode.
func (o *op) applyModeToS3(i *Inode) {
	if o.known == nil && i.Attr.Type == ashlar.TypeDir && o.holdOf(i).BucketRoot {
		o.replaceXattr(i, wire.BucketModeXattr, nil)
	}
}
