package nfs

import (
	"cmp"
	"context"
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"net/netip"
	"slices"
	"strings"
)

// counterpart returns the live inode that an inode of a snapshot is a version of. It returns other
// inodes unchanged, and so it does in an export that lies in a snapshot.
func (x *export) counterpart(ino ashlar.Inode) ashlar.Inode {
	if !wire.InSnapshot(ino) || wire.InSnapshot(x.root) {
		return ino
	}
	return ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(x.root), uint64(ino))
}

// rootedAt returns the export whose root is an inode of outer, or nil. An inner export also covers the
// versions of its directory in snapshots, so that /.snapshots is no way around its rules.
func (t *exports) rootedAt(outer *export, ino ashlar.Inode) *export {
	if x := t.roots[place{outer.volume, ino}]; x != nil || !wire.InSnapshot(ino) {
		return x
	}
	if x := t.roots[place{outer.volume, outer.counterpart(ino)}]; x != nil && outer.Contains(&x.Export) {
		return x
	}
	return nil
}

// entry returns the inode that has a name in the current directory.
//
// An export is defined by a path, so its rules also cover other directories than its root: those that
// had the path when a snapshot was taken, and one that has got the path since the exports were resolved.
func (c *request) entry(name string, ino ashlar.Inode, gen uint32) (node, status) {
	outer := c.cur.export
	for _, inner := range c.exports.byLastName[name] {
		if !outer.Contains(&inner.Export) || inner.root == outer.counterpart(ino) || !c.differs(outer, inner) {
			continue
		}
		switch base, err := baseOf(c.ctx, outer.fs, ino, inner.Path); {
		case err != nil:
			return node{}, c.statusOf(err)
		case base == 0:
		case inner.at == nil || base == outer.fs.Root(): // no lasting file handle could name the export
			return node{}, errAccess
		default:
			return c.within(inner, inner.root, ino, gen)
		}
	}
	return c.inside(&c.cur, ino, gen)
}

// baseOf returns the directory from which a path leads to the directory ino, if that is the root of
// the volume or a directory in /.snapshots. Otherwise it returns 0.
func baseOf(ctx context.Context, fs *file.FS, ino ashlar.Inode, path string) (ashlar.Inode, error) {
	var failure error
	lookup := func(dir ashlar.Inode, name string) ashlar.Inode {
		if dir == 0 {
			return 0
		}
		a, err := fs.Lookup(ctx, ashlar.Cred{Checked: true}, dir, name)
		if err != nil && !gone(err) {
			failure = err
		}
		return a.Inode
	}
	for _, name := range slices.Backward(strings.Split(strings.Trim(path, "/"), "/")) {
		parent := lookup(ino, "..")
		if lookup(parent, name) != ino {
			return 0, failure
		}
		ino = parent
	}
	if ino == fs.Root() {
		return ino, nil
	}
	if snapshots := lookup(fs.Root(), wire.SnapshotsDir); snapshots != 0 && lookup(ino, "..") == snapshots {
		return ino, nil
	}
	return 0, failure
}

// checkInside fails if a directory is not in an export, or in one of its versions in /.snapshots.
func (x *export) checkInside(ctx context.Context, dir ashlar.Inode) error {
	var chain []ashlar.Inode // from dir to the top, without the root of the volume
	for x.counterpart(dir) != x.root && dir != x.fs.Root() {
		up, err := x.fs.Lookup(ctx, ashlar.Cred{Checked: true}, dir, "..")
		if err != nil {
			return err
		}
		chain, dir = append(chain, dir), up.Inode
	}
	if x.counterpart(dir) == x.root {
		return nil
	}
	if i := len(chain) - strings.Count("/.snapshots/NAME"+x.Path, "/"); i >= 0 {
		if base, err := baseOf(ctx, x.fs, chain[i], x.Path); base != 0 || err != nil {
			return err
		}
	}
	return ashlar.Stale
}

// checkUncovered fails if one of some directories of outer has the path of an inner export that gives a client other access.
func (t *exports) checkUncovered(ctx context.Context, outer *export, from netip.AddrPort, dirs []ashlar.Inode) error {
	for _, inner := range t.all {
		if r := inner.lets(from); r == nil || !outer.Contains(&inner.Export) || sameAccess(*r, *outer.lets(from)) {
			continue
		}
		for _, dir := range dirs {
			if base, err := baseOf(ctx, outer.fs, dir, inner.Path); base != 0 || err != nil {
				return cmp.Or[error](err, ashlar.Stale)
			}
		}
	}
	return nil
}
