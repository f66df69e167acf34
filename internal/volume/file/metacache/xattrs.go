package metacache

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Extended attributes are known of what had none when it was leased, or whose were fetched
// (xattrfetch.go), with those that were set here since.

// XattrMax is how long the value of one that is set here may be, in bytes.
const XattrMax = 1 << 10

// Capability is what the kernel asks for before it writes to a file, to take
// it away.
const Capability = "security.capability"

// knowsXattrs tells whether all extended attributes of an inode are known. leases.mu must
// be held.
func (x *Lease) knowsXattrs() bool { return x.xattrs != nil || x.attr.Flags&ashlar.NoXattrs != 0 }

// setXattr takes in a change of one. leases.mu must be held.
func (x *Lease) setXattr(name string, value []byte, there bool) {
	switch {
	case !there:
		delete(x.xattrs, name)
	case x.xattrs == nil:
		x.xattrs = map[string][]byte{name: value}
	default:
		x.xattrs[name] = value
	}
}

// xattrs calls f with the extended attributes of an inode if all are known here, for who has
// checked permissions. f must not keep the map.
func (t *Tree) xattrs(cred *ashlar.Cred, ino ashlar.Inode, f func(map[string][]byte)) bool {
	if !cred.Checked || t.left() == 0 {
		return false
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.firm(ino)
	if x == nil || !x.known || !x.knowsXattrs() || l.buffered.changing[ino] > 0 {
		return false
	}
	x.used = true
	f(x.xattrs)
	return true
}

// KnowsXattrs tells whether an inode's extended attributes can be read without the leader.
func (t *Tree) KnowsXattrs(ino ashlar.Inode) bool {
	return t.xattrs(&ashlar.Cred{Checked: true}, ino, func(map[string][]byte) {})
}

// IsXattr tells whether any inode may be asked for an extended attribute of a name.
func IsXattr(name string) bool {
	space, rest, _ := strings.Cut(name, ".")
	return rest != "" && len(name) <= ashlar.XattrNameMax && !strings.Contains(name, "\x00") &&
		(space == "security" || space == "user" || space == "trusted")
}

// fetchedXattrs is xattrs, after they were fetched if need be.
func (t *Tree) fetchedXattrs(ctx context.Context, cred *ashlar.Cred, ino ashlar.Inode, f func(map[string][]byte)) bool {
	if known := t.xattrs(cred, ino, f); known || !cred.Checked {
		return known
	}
	t.fetchXattrs(ctx, ino)
	return t.xattrs(cred, ino, f)
}

// GetXattr reads an extended attribute.
func (t *Tree) GetXattr(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode, name string) ([]byte, error) {
	if name == Capability {
		if a, _, ok := t.cachedAttr(ino); ok && a.Flags&ashlar.HasCapability == 0 {
			return nil, ashlar.E("getxattr", ashlar.NoAttr, name, nil)
		}
	}
	var r wire.XattrReply
	there := false
	switch known := t.fetchedXattrs(ctx, &cred, ino, func(all map[string][]byte) { r.Value, there = all[name] }); {
	case there:
		return r.Value, nil
	case known && IsXattr(name):
		return nil, ashlar.E("getxattr", ashlar.NoAttr, name, nil)
	}
	err := t.o.Meta.Do(ctx, cred, &wire.GetXattr{Inode: ino, Name: name}, &r)
	return r.Value, err
}

// ListXattr lists the names of extended attributes.
func (t *Tree) ListXattr(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode) ([]string, error) {
	var r wire.ListXattrReply
	if t.fetchedXattrs(ctx, &cred, ino, func(all map[string][]byte) { r.Names = slices.Sorted(maps.Keys(all)) }) {
		return slices.DeleteFunc(r.Names, func(s string) bool { return cred.UID != 0 && strings.HasPrefix(s, "trusted.") }), nil
	}
	err := t.o.Meta.Do(ctx, cred, &wire.ListXattr{Inode: ino}, &r)
	return r.Names, err
}

// RemoveXattr removes an extended attribute.
func (t *Tree) RemoveXattr(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode, name string) error {
	m := &wire.RemoveXattr{Inode: ino, Name: name}
	if _, ok := t.ChangeHere(&cred, m); ok {
		return nil
	}
	return t.Alter(ctx, cred, ino, m)
}

// Alter has the leader change an inode when the answer does not tell how.
func (t *Tree) Alter(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode, m wire.Message) error {
	defer t.leases.leaves(m)()
	defer t.forget(ino)
	return t.o.Meta.Do(ctx, cred, m, nil)
}
