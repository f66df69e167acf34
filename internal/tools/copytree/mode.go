package copytree

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// This file keeps a copy from admitting users whom its source, or the file that it replaces, keeps out.

// permissionsOf returns the group, mode and access ACL of a file.
func permissionsOf(p Path, fi fs.FileInfo) (acl.Permissions, error) {
	out := acl.Permissions{GID: uint32(statOf(fi).gid), Mode: uint16(fi.Mode().Perm())}
	names, err := p.tree.ListXattr(p.name)
	if err != nil || !slices.Contains(names, acl.Access) {
		return out, err
	}
	value, err := p.tree.GetXattr(p.name, acl.Access)
	if err == nil {
		out.ACL, err = acl.Parse(value)
	}
	return out, err
}

// limits are the permissions that a new file must not exceed. The first are those of its source.
type limits []acl.Permissions

// modeIn returns the source's mode, as far as the limits allow it for a file without an ACL in a group.
func (l limits) modeIn(gid uint32) fs.FileMode {
	p := acl.Permissions{GID: gid, Mode: l[0].Mode}
	for _, limit := range l {
		p.Mode = p.LimitedTo(limit)
	}
	return fs.FileMode(p.Mode)
}

// initialMode returns the mode with which a copy is created, before its group is known. With Archive, the
// copy is private until it has its owner and ACL.
func (c *Copier) initialMode(l limits) fs.FileMode {
	if c.o.Archive {
		return 0o600
	}
	return l.modeIn(acl.UnknownGroup)
}

// completeMode gives a new file the permissions that initialMode has held back, if its group allows them.
func (c *Copier) completeMode(dst Path, l limits) error {
	if c.o.Archive || l.modeIn(l[0].GID) == c.initialMode(l) {
		return nil
	}
	fi, err := dst.tree.Stat(dst.name)
	if err != nil {
		return err
	}
	have, err := permissionsOf(dst, fi)
	missing := l.modeIn(have.GID) &^ dst.tree.umask() &^ c.initialMode(l)
	if err != nil || have.ACL != nil || missing == 0 {
		return err
	}
	return unlessRefused(dst.tree.Chmod(dst.name, fi.Mode()|missing))
}

// unlessRefused ignores the error of a file system that has no modes.
func unlessRefused(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// handOver gives an existing destination the owner of its source before it gets the data, which its old owner could read.
// A file must be empty, because the new owner could read the old data.
func (c *Copier) handOver(dst Path, existing, source fs.FileInfo) {
	if uid := statOf(source).uid; c.o.Archive && uid != statOf(existing).uid {
		_ = dst.tree.Lchown(dst.name, uid, -1) // attributes tries again, and reports a failure
	}
}

// closeExisting narrows the mode of an existing destination that will get the attributes of its source, before it gets the data.
func (c *Copier) closeExisting(dst Path, existing fs.FileInfo, source acl.Permissions) error {
	if !c.o.Archive || !existing.IsDir() && !existing.Mode().IsRegular() {
		return nil
	}
	have, err := permissionsOf(dst, existing)
	if mode := have.LimitedTo(source); err == nil && mode != have.Mode {
		err = dst.tree.Chmod(dst.name, existing.Mode()&^fs.ModePerm|fs.FileMode(mode))
	}
	return err
}
