package nfs

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// redirectsMax is how many symbolic links and ".." components a mount path may have in all.
const redirectsMax = 40

// walk makes the directory or regular file at the path of an NFS 3 mount the current file. Like mountd, it
// follows symbolic links. An absolute link starts at the root of the paths that clients mount.
func (c *request) walk(mountPath string) status {
	for range redirectsMax + 1 {
		names := slices.DeleteFunc(strings.Split(mountPath, "/"), func(name string) bool { return name == "" || name == "." })
		redirect, st := c.walkNames(names)
		if redirect == "" {
			return st
		}
		if mountPath = redirect; len(mountPath) > ashlar.PathMax {
			return errNameTooLong
		}
	}
	return errAccess
}

// walkNames walks a path up to its first symbolic link or "..". If it has one, walkNames returns the path without it.
func (c *request) walkNames(names []string) (redirect string, st status) {
	start, depth := c.nearestMount(names)
	if depth < len(names) && names[depth] == ".." {
		return withoutParent(names, depth), ok
	}
	c.cur, st = c.enter(start)
	if c.cur.above != nil {
		if depth < len(names) {
			return "", errNoEnt
		}
		return "", errAccess
	}
	for i := depth; ; i++ {
		// Clients protect no call of MOUNT. Of an export that requires protection they get the root, and nothing below.
		switch {
		case c.cur.barred && i == len(names):
			return "", ok
		case c.cur.barred:
			return "", errAccess
		case st != ok:
			return "", st
		}
		var a ashlar.Attr
		if a, st = c.attr(&c.cur); st != ok {
			return "", st
		}
		switch {
		case a.Type == ashlar.TypeSymlink:
			return c.followLink(names[:i-1], names[i:])
		case i == len(names) && (a.Type == ashlar.TypeDir || a.Type == ashlar.TypeFile):
			return "", ok
		case a.Type != ashlar.TypeDir:
			return "", errNotDir
		case names[i] == "..":
			return withoutParent(names, i), ok
		}
		c.cur, st = c.mountStep(&a, names[i])
	}
}

// nearestMount returns the innermost export on a path that the client may use, and how many names lead there.
// If there is none, it returns the last directory on the path that leads to exports.
func (c *request) nearestMount(names []string) (nearest *above, depth int) {
	nearest = c.exports.top
	for i, p := 0, nearest; i < len(names) && p.children[names[i]] != nil; i++ {
		if p = p.children[names[i]]; c.lets(p) || !c.lets(nearest) {
			nearest, depth = p, i+1
		}
	}
	return nearest, depth
}

// withoutParent returns a path without the ".." at index i and the directory before it.
func withoutParent(names []string, i int) string {
	return "/" + strings.Join(slices.Concat(names[:max(i-1, 0)], names[i+1:]), "/")
}

// followLink returns a path in which the current file, a symbolic link, is replaced by its target.
func (c *request) followLink(before, after []string) (redirect string, st status) {
	target, st := c.target()
	if st != ok {
		return "", st
	}
	if path.IsAbs(target) {
		before = nil
	}
	return "/" + strings.Join(slices.Concat(before, []string{target}, after), "/"), ok
}

// mountStep looks up a name of a mount path in the current directory, which has the attributes dir.
func (c *request) mountStep(dir *ashlar.Attr, name string) (node, status) {
	if _, st := nameOf([]byte(name)); st != ok {
		return node{}, st
	}
	x, rule := c.cur.export, *c.cur.rule
	if key := c.key(); key != nil && key.Squash && rule.Squash == admin.SquashNone {
		rule.Squash, rule.UID, rule.GID = admin.SquashRoot, ashlar.Nobody, ashlar.Nobody
	}
	if yes, err := x.searchable(c.ctx, &rule, dir); err != nil {
		return node{}, c.statusOf(err)
	} else if !yes {
		return node{}, errAccess
	}
	a, err := x.fs.Lookup(c.ctx, c.cur.checked(), c.cur.ino, name)
	if err != nil {
		return node{}, c.statusOf(err)
	}
	return c.entry(name, a.Inode, a.Gen)
}

// searchable tells whether any user that a client can claim to be under a rule may search a directory.
//
// A machine mounts as root on behalf of its users, so checking the squashed root would refuse paths that
// those users can reach. Not checking at all would open directories that no user of the machine may
// enter, as mountd did before the fix for CVE-2025-12801.
func (x *export) searchable(ctx context.Context, r *admin.ExportRule, dir *ashlar.Attr) (bool, error) {
	byGroup := (dir.GID != 0 || dir.Flags&ashlar.HasACL != 0) && dir.Mode&0o010 != 0
	if r.Squash == admin.SquashNone || r.Squash == admin.SquashRoot && (dir.UID != 0 || byGroup || dir.Mode&0o001 != 0) {
		return true, nil
	}
	err := x.fs.Access(ctx, ashlar.Cred{UID: r.UID, GID: r.GID}, dir.Inode, mayExec)
	if errors.Is(err, ashlar.Permission) {
		return false, nil
	}
	return err == nil, err
}
