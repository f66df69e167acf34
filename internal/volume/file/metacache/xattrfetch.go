package metacache

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Who asks for one extended attribute of an inode is likely to ask for others, and for those of
// the next file in its directory: Samba asks twice for each file that it lists, and eight times
// for one that is read. So all of an inode are fetched at once and kept under its lease, and with
// them those of more and more of the files that follow, for as long as they are asked for in turn.
const (
	// xattrsGrowth is how many times as many files are fetched than the time before.
	xattrsGrowth = 4
	// XattrsHeld is how much of what was fetched is kept, in bytes; the oldest goes first.
	XattrsHeld = 16 << 20
	// xattrCost is what one takes beside its name and value, about.
	xattrCost = 128
)

// fetched is whose extended attributes were fetched, oldest first. leases.mu guards it.
type fetched struct {
	inodes []fetchedInode
	bytes  int
}

type fetchedInode struct {
	ino   ashlar.Inode
	bytes int
}

// unfetched is an inode as it was when its extended attributes were asked for.
type unfetched struct {
	x   *Lease
	was ashlar.Attr
}

// fetchXattrs tries to have an inode's extended attributes known here.
func (t *Tree) fetchXattrs(ctx context.Context, ino ashlar.Inode) {
	l := &t.leases
	asked := l.ask()
	l.mu.Lock()
	want := l.toFetch(ino)
	l.mu.Unlock()
	if len(want) == 0 {
		return
	}
	m, r := new(wire.GetXattrs), new(wire.XattrsReply)
	for _, w := range want {
		m.Inodes = append(m.Inodes, w.x.ino)
	}
	if t.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, m, r) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range want {
		var of *wire.Xattrs
		if len(r.List) > 0 && r.List[0].Inode == w.x.ino {
			of, r.List = &r.List[0], r.List[1:]
		}
		switch x := w.x; {
		case l.steady(x.ino) != x || x.unknown >= asked || !SameButAtime(&w.was, &x.attr): // it was changed meanwhile
		case of == nil:
			x.manyXattrs = true
		default:
			l.keepXattrs(x, of.List)
		}
	}
}

// toFetch returns an inode if its extended attributes are to be fetched, and the files to be
// fetched with it. mu must be held.
func (l *leases) toFetch(ino ashlar.Inode) (want []unfetched) {
	lacks := func(x *Lease) bool { return l.steady(x.ino) == x && !x.knowsXattrs() && !x.manyXattrs }
	x := l.m[ino]
	if x == nil || !lacks(x) {
		return nil
	}
	n := max(x.xattrRow, 1)
	x.xattrRow = 0
	for looked := 0; x != nil && looked < xattrsGrowth*wire.XattrsInodesMax; looked++ {
		switch {
		case !lacks(x):
		case len(want) == n:
			x.xattrRow = min(n*xattrsGrowth, wire.XattrsInodesMax)
			return want
		default:
			want = append(want, unfetched{x, x.attr})
		}
		if x = l.m[x.after]; x != nil && x.ino == ino { // the order goes round
			break
		}
	}
	return want
}

// keepXattrs takes in all that an inode has. mu must be held.
func (l *leases) keepXattrs(x *Lease, all []wire.Xattr) {
	x.xattrs = make(map[string][]byte, len(all))
	bytes := xattrCost
	for _, one := range all {
		x.xattrs[one.Name] = one.Value
		bytes += xattrCost + len(one.Name) + len(one.Value)
	}
	f := &l.fetched
	f.inodes = append(f.inodes, fetchedInode{x.ino, bytes})
	for f.bytes += bytes; f.bytes > XattrsHeld; f.inodes = f.inodes[1:] {
		f.bytes -= f.inodes[0].bytes
		if old := l.m[f.inodes[0].ino]; old != nil {
			old.xattrs = nil
		}
	}
}
