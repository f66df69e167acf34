package client

import "github.com/ashlarfs/ashlar"

// Flags of [Volume.SetXattr]. The values are the same as for setxattr(2).
const (
	XattrCreate  = 1 // fail if the attribute exists
	XattrReplace = 2 // fail if the attribute does not exist
)

// on calls f with the inode that a name leads to.
func (v *Volume) on(op, name string, f func(ashlar.Inode) error) error {
	a, err := v.find(v.ctx, name, true)
	if err == nil {
		err = f(a.Inode)
	}
	return pathError(op, name, err)
}

// GetXattr returns the value of the extended attribute attr of a file.
func (v *Volume) GetXattr(name, attr string) (value []byte, err error) {
	err = v.on("getxattr", name, func(i ashlar.Inode) (err error) {
		value, err = v.fs.GetXattr(v.ctx, v.cred, i, attr)
		return err
	})
	return value, err
}

// SetXattr sets the extended attribute attr of a file. The flags are 0, [XattrCreate] or
// [XattrReplace].
func (v *Volume) SetXattr(name, attr string, value []byte, flags int) error {
	return v.on("setxattr", name, func(i ashlar.Inode) error {
		return v.fs.SetXattr(v.ctx, v.cred, i, attr, value, uint32(flags))
	})
}

// ListXattr returns the names of the extended attributes of a file.
func (v *Volume) ListXattr(name string) (names []string, err error) {
	err = v.on("listxattr", name, func(i ashlar.Inode) (err error) {
		names, err = v.fs.ListXattr(v.ctx, v.cred, i)
		return err
	})
	return names, err
}

// RemoveXattr removes the extended attribute attr of a file.
func (v *Volume) RemoveXattr(name, attr string) error {
	return v.on("removexattr", name, func(i ashlar.Inode) error {
		return v.fs.RemoveXattr(v.ctx, v.cred, i, attr)
	})
}
