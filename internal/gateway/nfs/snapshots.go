package nfs

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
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
	if x := t.roots[place{outer.volume, outer.counterpart(ino)}]; x != nil && (outer.Contains(&x.Export) || x.Directory.MovedFrom != "") {
		return x
	}
	return nil
}

// entry returns the inode that has a name in the current directory.
//
// A directory can have the path of an inner export without being its root: in a snapshot, or just after
// the root was replaced. It may be unrelated to the export, so the stricter of the two rules applies.
func (c *request) entry(name string, ino ashlar.Inode, gen uint32) (node, status) {
	outer := c.cur.export
	for _, inner := range c.exports.byLastName[name] {
		if !outer.Contains(&inner.Export) || inner.root == outer.counterpart(ino) || !restricts(c.rule(inner), c.cur.rule) {
			continue
		}
		switch base, err := baseOf(c.ctx, outer.fs, ino, inner.Path); {
		case err != nil:
			return node{}, c.statusOf(err)
		case base == 0:
		case inner.fs == nil && !inner.broken: // the export could not be resolved yet
			return node{}, errDelay
		case inner.at == nil || base == outer.fs.Root(): // no lasting file handle could name the export
			return node{}, errAccess
		case restricts(c.cur.rule, c.rule(inner)): // neither rule is the stricter one
			return node{}, errAccess
		default:
			return c.within(inner, inner.root, ino, gen)
		}
	}
	return c.inside(&c.cur, ino, gen)
}

// restricts reports whether rule a may forbid a client something that rule b allows. A nil a does not apply to the client.
func restricts(a, b *admin.ExportRule) bool {
	if a == nil {
		return false
	}
	anyUser := a.Squash == admin.SquashNone && a.TakesSec(admin.SecSys)
	sameUser := a.Squash == b.Squash && a.UID == b.UID && a.GID == b.GID && a.Sec == b.Sec && a.ManageGIDs == b.ManageGIDs
	return a.ReadOnly && !b.ReadOnly || !anyUser && !sameUser || a.Xprtsec != "" && a.Xprtsec != b.Xprtsec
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
		if err != nil && !follow.Gone(err) {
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

// checkUncovered fails if a directory in dirs has the path of an inner export that restricts the client.
func (t *exports) checkUncovered(ctx context.Context, outer *export, from netip.AddrPort, dirs []ashlar.Inode) error {
	for _, inner := range t.all {
		if !outer.Contains(&inner.Export) || !restricts(inner.lets(from), outer.lets(from)) {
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
