package metacache

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// records is what is known under leases, as meta/namespace reads and writes it: that
// decides here, too, what a change means. What was written is taken in once it is sure that
// the change is to be made here. leases.mu guards it.
type records struct {
	leases    *leases
	volume    namespace.Volume
	id        ashlar.VolumeID
	evaluator namespace.Client
	env       namespace.Env
	call      namespace.Call
	by        ashlar.Cred // of call

	seen   []*Lease // inodes that were looked at
	latest int64    // when any of them was changed
	looked []place  // names that were
	inodes []newInode
	names  []newName
	xattrs []newXattr
	// unknown says that something was written of which not enough is known.
	unknown bool
}

// newXattr is an extended attribute after a change.
type newXattr struct {
	ino   ashlar.Inode
	name  string
	value []byte
	there bool
}

// newInode is what an inode is after a change.
type newInode struct {
	namespace.Inode
	x *Lease // what it was, nil of one that is new
}

// newName is what a name leads to after a change, 0 for nothing.
type newName struct {
	place
	ino ashlar.Inode
}

func (r *records) init(l *leases, v *wire.VolumeReply) {
	r.leases, r.id, r.env.Placer, r.call.Cred = l, v.ID, later{}, &r.by
	r.volume = namespace.Volume{Name: v.Name, Root: v.Root, PoolName: v.Pool, Policy: v.Policy}
}

// later is a Placer that leaves it to the leader where the data of a new file is.
type later struct{}

func (later) Choose(uint32, int, uint64) ([]ashlar.PGID, error) { return nil, namespace.ErrNotCached }

// begin forgets the evaluation before.
func (r *records) begin() {
	r.latest, r.unknown, r.xattrs = math.MinInt64, false, r.xattrs[:0]
	r.seen, r.looked, r.inodes, r.names = r.seen[:0], r.looked[:0], r.inodes[:0], r.names[:0]
}

func (r *records) Volume() *namespace.Volume { return &r.volume }

func (r *records) LoadInode(ino ashlar.Inode, i *namespace.Inode) error {
	for k := range r.inodes {
		if r.inodes[k].Attr.Inode == ino {
			*i = r.inodes[k].Inode
			return nil
		}
	}
	x := r.leases.steady(ino)
	if x == nil || x.attr.Nlink == 0 {
		return namespace.ErrNotCached
	}
	r.seen = append(r.seen, x)
	r.latest = max(r.latest, x.attr.Ctime)
	i.Attr, i.Object, i.Volume, i.Parent = x.attr, x.object, r.id, x.home
	if i.Xattrs = uint32(len(x.xattrs)); x.xattrs == nil && x.attr.Flags&ashlar.NoXattrs == 0 {
		i.Xattrs = 1 // or more
	}
	switch n := len(r.looked); {
	case x.attr.Type != ashlar.TypeDir:
		if n > 0 {
			i.Parent = r.looked[n-1].dir
		}
		return nil
	case ino == r.volume.Root:
		i.Parent = ino
	}
	if i.Entries = uint64(x.live); !x.full {
		i.Entries = math.MaxUint32 // for all that is known
	}
	return nil
}

func (r *records) StoreInode(i *namespace.Inode) {
	for k := range r.inodes {
		if r.inodes[k].Attr.Inode == i.Attr.Inode {
			r.inodes[k].Inode = *i
			return
		}
	}
	var was *Lease
	for _, x := range r.seen {
		if x.ino == i.Attr.Inode {
			was = x
		}
	}
	r.inodes = append(r.inodes, newInode{*i, was})
}

func (r *records) LoadName(dir ashlar.Inode, name string) (d namespace.Dentry, ok bool, err error) {
	p := place{dir, name}
	r.looked = append(r.looked, p)
	x := r.leases.steady(dir)
	if x == nil || r.leases.changing[p] > 0 {
		return d, false, namespace.ErrNotCached
	}
	n, ok := x.names[name]
	if !ok && !x.full {
		return d, false, namespace.ErrNotCached
	}
	if n.ino == 0 {
		return d, false, nil
	}
	y := r.leases.steady(n.ino)
	if y == nil {
		return d, false, namespace.ErrNotCached
	}
	y.home = dir
	return namespace.Dentry{Inode: n.ino, Type: y.attr.Type}, true, nil
}

func (r *records) StoreName(dir ashlar.Inode, name string, ino ashlar.Inode) {
	r.names = append(r.names, newName{place{dir, name}, ino})
}

func (r *records) LoadXattr(ino ashlar.Inode, name string) (value []byte, ok bool, err error) {
	x := r.leases.m[ino]
	if x == nil || !x.knowsXattrs() {
		return nil, false, namespace.ErrNotCached
	}
	value, ok = x.xattrs[name]
	return value, ok, nil
}

func (r *records) StoreXattr(ino ashlar.Inode, name string, value []byte, there bool) {
	if x := r.leases.m[ino]; x != nil && !x.knowsXattrs() || len(value) > XattrMax {
		r.unknown = true
	}
	r.xattrs = append(r.xattrs, newXattr{ino, name, value, there})
}

// oneProject tells whether all that was looked at and written counts towards one project.
func (r *records) oneProject() bool {
	p := r.seen[0].attr.Project
	for _, x := range r.seen {
		if x.attr.Project != p {
			return false
		}
	}
	for k := range r.inodes {
		if r.inodes[k].Attr.Project != p {
			return false
		}
	}
	return true
}

// take makes what was written what is known.
func (r *records) take() {
	l := r.leases
	for k := range r.inodes {
		i := &r.inodes[k]
		if i.x == nil {
			i.x = &Lease{ino: i.Attr.Inode, mode: wire.LeaseExclusive, used: true, announced: true, unshared: true, record: record{known: true}, counted: free}
			i.x.full = i.Attr.Type == ashlar.TypeDir
			l.m[i.Attr.Inode] = i.x
		}
		i.x.attr, i.x.object, i.x.unchanged = i.Attr, i.Object, false
	}
	for _, n := range r.names {
		l.name(n.dir, n.name, n.ino, l.m[n.dir].attr.Version)
	}
	for _, n := range r.xattrs {
		l.m[n.ino].setXattr(n.name, n.value, n.there)
	}
}
