package client

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// A restore that overwrites creates its directories in place, and keeps them private until they are complete. A marker
// tells the next restore that the mode of such a directory is not a user's restriction.

// privateMode is the mode of a directory that is being filled.
const privateMode = 0o700

// unfinishedXattr returns the name of the marker. Root uses a name that no other user can set.
func (v *Volume) unfinishedXattr() string {
	if v.isRoot() {
		return "trusted.ashlar.restore"
	}
	return "user.ashlar.restore"
}

// unfinishedValue ties a marker to one directory, so that a copy of the directory does not count as unfinished.
func unfinishedValue(dir ashlar.Inode) string { return fmt.Sprint(uint64(dir)) }

// makeUnfinishedDir creates a private directory, which has the marker from the moment at which it gets its name.
func (s *snapshot) makeUnfinishedDir(dst entry) (ashlar.Attr, error) {
	v := s.v
	if live, err := v.fs.Lookup(v.ctx, v.cred, dst.dir, dst.name); err == nil {
		return live, refuse(ashlar.Exist)
	}
	hidden := entry{dst.dir, s.tempPrefix + newTag()}
	made, err := v.makeDir(hidden, privateMode)
	if err != nil {
		return made, err
	}
	if err = v.fs.SetXattr(v.ctx, v.cred, made.Inode, v.unfinishedXattr(), []byte(unfinishedValue(made.Inode)), 0); err == nil {
		err = v.move(hidden, dst)
	}
	if err != nil {
		_, _ = v.fs.Remove(v.ctx, v.cred, hidden.dir, hidden.name, true) // otherwise the next restore removes it
	}
	return made, err
}

// isUnfinished reports whether a restore has created a directory, and nobody has changed its mode since.
func (v *Volume) isUnfinished(dir *ashlar.Attr) (bool, error) {
	if dir.Mode&^ashlar.ModeSetgid != privateMode || dir.Flags&ashlar.NoXattrs != 0 {
		return false, nil
	}
	value, err := v.fs.GetXattr(v.ctx, v.cred, dir.Inode, v.unfinishedXattr())
	if errors.Is(err, ashlar.NoAttr) {
		return false, nil
	}
	return string(value) == unfinishedValue(dir.Inode), unlessRefused(err)
}
