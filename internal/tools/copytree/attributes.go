package copytree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// selinuxLabel is assigned by the policy of the machine that uses a file, so it is not copied.
const selinuxLabel = "security.selinux"

// omissions records the attributes that the destination has refused. The copy continues without them.
type omissions struct {
	count int
	first error
}

func (o *omissions) add(what string, dst Path, cause error) {
	if o.count++; o.first == nil {
		o.first = fmt.Errorf("cannot preserve %s of %s: %s", what, dst.text, cause.Error()) // the cause must not select the exit status
	}
}

// err returns the failure of a copy that omitted attributes, or nil.
func (o *omissions) err() error {
	if o.count == 0 {
		return nil
	}
	return cmderr.Hintf(fmt.Errorf("the data was copied, but %d of the attributes were not: %w", o.count, o.first),
		"use a key without --squash, and a destination that supports the attribute; to copy only the data, use -r instead of -a")
}

// needsRoot reports whether err is the expected refusal of a change that only root may make.
func needsRoot(err error) bool { return os.Geteuid() != 0 && errors.Is(err, fs.ErrPermission) }

// attributes copies the owner, extended attributes, mode and times of a file. The order matters: a new owner
// clears the setuid bit and the capabilities, and the final mode may forbid setting attributes.
func (c *Copier) attributes(src, dst Path, fi fs.FileInfo, l limits) error {
	st := statOf(fi)
	mode := fi.Mode() & (fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky)
	keepsGroup := true
	if err := dst.tree.Lchown(dst.name, st.uid, st.gid); err != nil {
		keepsGroup = dst.tree.Lchown(dst.name, -1, st.gid) == nil
		if !needsRoot(err) && !errors.Is(err, errors.ErrUnsupported) {
			c.omitted.add("the owner", dst, err)
		}
		if !fi.IsDir() { // the copy must not run with the rights of its new owner
			mode &^= fs.ModeSetuid | fs.ModeSetgid
		}
	}
	if fi.Mode()&fs.ModeSymlink != 0 {
		if err := dst.tree.Lchtimes(dst.name, st.atime, fi.ModTime()); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		return nil
	}
	granted := l[0]
	if !keepsGroup {
		granted = granted.InGroup(acl.UnknownGroup)
		mode = mode&^fs.ModePerm | fs.FileMode(granted.Mode)
	}
	lostACL, err := c.xattrs(src, dst, fi.IsDir(), granted.ACL)
	if err != nil {
		return fmt.Errorf("cannot copy the extended attributes of %s to %s: %w", src.text, dst.text, err)
	}
	if lostACL { // the mode alone would admit users whom the ACL keeps out
		mode &^= 0o077
	}
	if err := dst.tree.Chmod(dst.name, mode); err != nil {
		return err
	}
	return dst.tree.Chtimes(dst.name, st.atime, fi.ModTime())
}

// describesSource reports whether a copy may have an extended attribute only if its source has it. A new file
// inherits ACLs from its directory, and an overwritten one has the attributes of its old contents. An existing
// directory keeps its other entries, so it also keeps the attributes that grant no access. A Windows ACL stays,
// because it can deny access that the mode allows, and cannot allow more than the mode and the POSIX ACL.
func describesSource(name string, isDir bool) bool {
	return name == acl.Access || name == acl.Default || !isDir && strings.HasPrefix(name, "user.")
}

// xattrs copies the extended attributes, with access as the access ACL. It reports whether that ACL was refused.
func (c *Copier) xattrs(src, dst Path, isDir bool, access acl.List) (lostACL bool, _ error) {
	names, err := src.tree.ListXattr(src.name)
	if err != nil {
		return false, err
	}
	existing, err := dst.tree.ListXattr(dst.name)
	if err != nil {
		return false, err
	}
	for _, name := range existing {
		if describesSource(name, isDir) && !slices.Contains(names, name) {
			if err := dst.tree.RemoveXattr(dst.name, name); err != nil {
				return false, err
			}
		}
	}
	slices.Sort(names)
	for _, name := range slices.Backward(names) { // "user." before the ACL, which can take away write access
		if name == selinuxLabel {
			continue
		}
		value, err := src.tree.GetXattr(src.name, name)
		if err != nil {
			return false, err
		}
		if name == acl.Access && access != nil {
			value = access.Encode()
		}
		err = dst.tree.SetXattr(dst.name, name, value, 0)
		if err != nil && !(strings.HasPrefix(name, "security.") && needsRoot(err)) {
			c.omitted.add("the attribute "+name, dst, err)
			lostACL = lostACL || name == acl.Access
		}
	}
	return lostACL, nil
}
