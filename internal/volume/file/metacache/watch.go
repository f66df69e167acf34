package metacache

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// anyInode stands for the inode of a rename whose name is not known here.
const anyInode ashlar.Inode = 0

// changeCounts counts the metadata operations that this client sends to the leader. leases.mu
// guards it.
type changeCounts struct {
	running map[ashlar.Inode]int // by the inodes that they change
	unknown uint64               // begun for anyInode; Lease.changes has the other counts
}

// caller counts the operations that were begun under one context, by inode. leases.mu guards it.
type caller map[ashlar.Inode]uint64

type callerKey struct{}

// Watch detects whether anyone but one caller changes the metadata of an inode. The lease shows
// that no other client has. The counts show that no other caller of this client has.
// The zero Watch always reports a change.
type Watch struct {
	t       *Tree
	lease   *Lease
	by      caller
	unknown uint64 // of the lease
	others  uint64
}

// Watch begins to watch an inode whose attributes were just read. Operations under the
// returned context are the caller's own. A Watch needs no cleanup.
func (t *Tree) Watch(ctx context.Context, read *ashlar.Attr) (context.Context, Watch) {
	by, ok := ctx.Value(callerKey{}).(caller)
	if !ok {
		by = caller{}
		ctx = context.WithValue(ctx, callerKey{}, by)
	}
	l := &t.leases
	l.mu.Lock()
	var w Watch
	// Changes that are made under leases are not counted.
	if x := l.steady(read.Inode); x != nil && !t.o.WriteBehind && l.counts.running[x.ino]+l.counts.running[anyInode] == 0 {
		w = Watch{t: t, lease: x, by: by, unknown: x.unknown}
		w.others = w.changesByOthers()
	}
	l.mu.Unlock()
	if now, known := t.Known(read.Inode); !known || now.Ctime != read.Ctime {
		return ctx, Watch{}
	}
	return ctx, w
}

// changesByOthers returns a number that rises with each operation of another caller that may
// change the inode. leases.mu must be held.
func (w *Watch) changesByOthers() uint64 {
	return w.lease.changes - w.by[w.lease.ino] + w.t.leases.counts.unknown - w.by[anyInode]
}

// Undisturbed tells whether it is certain that only the caller has changed the inode. It does
// not see writes, nor the removal of a name of a file: compare the attributes for those.
func (w *Watch) Undisturbed() bool {
	if w.t == nil || w.t.left() == 0 {
		return false
	}
	l := &w.t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.firm(w.lease.ino) == w.lease && w.lease.unknown == w.unknown && w.changesByOthers() == w.others
}

// beginChange counts an operation that changes metadata. end must be called when its reply has
// been applied to the cache.
func (t *Tree) beginChange(ctx context.Context, body wire.Message) (end func()) {
	switch body.(type) {
	case *wire.Make, *wire.Link, *wire.Clone, *wire.Remove, *wire.Rename, *wire.SetAttr, *wire.SetXattr, *wire.RemoveXattr:
	default:
		return func() {}
	}
	inos, places := touched(body)
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range places {
		inos = append(inos, p.dir)
	}
	if m, ok := body.(*wire.Rename); ok { // it changes the ctime of what it moves
		inos = append(inos, l.inodeAt(places[0]))
		if m.Flags&wire.RenameExchange != 0 {
			inos = append(inos, l.inodeAt(places[1]))
		}
	}
	by, _ := ctx.Value(callerKey{}).(caller)
	for _, ino := range inos {
		l.counts.running[ino]++
		if x := l.m[ino]; x != nil {
			x.changes++
		} else if ino == anyInode {
			l.counts.unknown++
		}
		if by != nil {
			by[ino]++
		}
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, ino := range inos {
			if l.counts.running[ino]--; l.counts.running[ino] == 0 {
				delete(l.counts.running, ino)
			}
		}
	}
}

// inodeAt returns the inode that a name is known to lead to, or anyInode. mu must be held.
func (l *leases) inodeAt(p place) ashlar.Inode {
	if d := l.m[p.dir]; d != nil {
		return d.names[p.name].ino
	}
	return anyInode
}
