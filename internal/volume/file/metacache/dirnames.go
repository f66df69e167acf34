package metacache

import (
	"cmp"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// dir is what is known of a directory's names under a lease on it. leases.mu
// guards it.
type dir struct {
	names map[string]name
	live  int    // of those that lead to something
	floor uint64 // replies from before this version add no names
	full  bool   // a name that is missing is not there
	large bool   // it can not be known whole
	// raised is how many leases of what is in it are made exclusive together next.
	raised int

	// The last listing, without attributes: of which version it is, 0 for none
	// that may go on, what it goes on after, and whether that is the end.
	listed  []listedName
	version uint64
	next    uint64
	whole   bool
	// newest says that next is the last cookie that the directory has given out.
	newest bool

	// The last file of the last listing with attributes, and the cookie that goes on
	// after.
	tail   ashlar.Inode
	tailAt uint64
}

// listedName is one of a listing.
type listedName struct {
	name   string
	ino    ashlar.Inode
	cookie uint64
	kind   ashlar.FileType
}

// name is what a directory's name leads to, 0 for nothing, as of a version of
// the directory.
type name struct {
	ino     ashlar.Inode
	version uint64
}

// dirVersion is the version of a directory that an answer tells, 0 for none.
func dirVersion(e *wire.Entry, dir ashlar.Inode) uint64 {
	for k := range e.Also {
		if e.Also[k].Attr.Inode == dir {
			return e.Also[k].Attr.Version
		}
	}
	return 0
}

// learnNames takes in what an answer tells of names.
func (t *Tree) learnNames(m wire.Message, e *wire.Entry) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	switch m := m.(type) {
	case *wire.Lookup:
		if m.Name != "." && m.Name != ".." {
			l.name(m.Parent, m.Name, e.Attr.Inode, dirVersion(e, m.Parent))
		}
	case *wire.Make:
		if m.Name != "" {
			l.name(m.Parent, m.Name, e.Attr.Inode, dirVersion(e, m.Parent))
		}
		if x := l.firm(e.Attr.Inode); x != nil && m.Type == ashlar.TypeDir && e.Attr.Version >= x.floor {
			x.full = true // it was empty then, and nobody else can have changed it since
		}
	case *wire.Link:
		l.name(m.Parent, m.Name, e.Attr.Inode, dirVersion(e, m.Parent))
	case *wire.Clone:
		l.name(m.Parent, m.Name, e.Attr.Inode, dirVersion(e, m.Parent))
	case *wire.Remove:
		l.name(m.Parent, m.Name, 0, dirVersion(e, m.Parent))
	case *wire.Rename:
		l.moved(e.Attr.Inode)
		if m.Flags&^wire.RenameNoReplace == 0 {
			l.name(m.OldParent, m.OldName, 0, dirVersion(e, m.OldParent))
			l.name(m.NewParent, m.NewName, e.Attr.Inode, dirVersion(e, m.NewParent))
			return
		}
		for k := range e.Also { // two may have changed places
			l.moved(e.Also[k].Attr.Inode)
		}
		l.unname(m.OldParent, m.OldName, dirVersion(e, m.OldParent))
		l.unname(m.NewParent, m.NewName, dirVersion(e, m.NewParent))
	}
}

// moved forgets where an inode has a name. mu must be held.
func (l *leases) moved(ino ashlar.Inode) {
	if x := l.m[ino]; x != nil {
		x.home, x.entry = 0, place{}
	}
}

// name notes what a name leads to as of a version of its directory; what was
// learnt of a later one stays. mu must be held.
func (l *leases) name(dir ashlar.Inode, s string, ino ashlar.Inode, version uint64) {
	x := l.m[dir] // also during a recall, because a downgrade keeps the names
	if x == nil || x.mode == wire.LeaseNone || version == 0 {
		return
	}
	old, ok := x.names[s]
	if ok && old.version > version || !ok && version < x.floor {
		return
	}
	if !ok {
		if l.names++; l.names > NamesMax {
			l.dropNames()
		}
	}
	if x.names == nil {
		x.names = map[string]name{}
	}
	x.names[s] = name{ino, version}
	if old.ino != 0 {
		x.live--
	}
	if ino != 0 {
		x.live++
		if y := l.m[ino]; y != nil {
			y.home, y.entry = dir, place{dir, s}
		}
	}
}

// unname forgets a name that was changed at a version. mu must be held.
func (l *leases) unname(dir ashlar.Inode, s string, version uint64) {
	if x := l.m[dir]; x != nil {
		if old, ok := x.names[s]; ok && old.version < version {
			l.names--
			delete(x.names, s)
			if old.ino != 0 {
				x.live--
			}
		}
		x.floor = max(x.floor, version+1) // one asked before may still answer
		x.full = false
	}
}

// dropNames forgets names until half of them are left. mu must be held.
func (l *leases) dropNames() {
	for _, x := range l.m { // any
		if l.names <= NamesMax/2 {
			return
		}
		l.clearNames(x)
	}
}

// clearNames forgets a directory's names; a listing under way does not go on.
// mu must be held.
func (l *leases) clearNames(x *Lease) {
	l.names -= len(x.names)
	x.names, x.live, x.full = nil, 0, false
	l.forgetUnlinks(x.ino)
	l.unlist(x)
	x.floor = max(x.floor, x.attr.Version)
}

// unlist forgets a directory's last listing. mu must be held.
func (l *leases) unlist(x *Lease) {
	l.names -= len(x.listed)
	x.listed, x.version, x.next, x.whole, x.newest = nil, 0, 0, false, false
}

// learnDir takes in a part of a listing.
func (t *Tree) learnDir(asked uint64, m *wire.Readdir, r *wire.ReaddirReply) {
	t.learn(asked, &r.Dir.Attr, nil, r.Dir.Lease)
	for k := range r.Entries {
		if e := &r.Entries[k]; r.Plus && e.Attr.Inode != 0 {
			t.ahead(&wire.Entry{Attr: e.Attr, Object: e.Object, Lease: e.Lease})
			t.learn(asked, &e.Attr, &e.Object, e.Lease)
		}
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.firm(m.Inode); x != nil {
		l.list(x, m.Cookie, r) // first: for want of space the names may clear it
		if r.Plus {
			l.lineUp(x, m.Cookie, r)
		}
	}
	for k := range r.Entries {
		l.name(m.Inode, r.Entries[k].Name, r.Entries[k].Inode, r.Dir.Attr.Version)
	}
}

// list takes in a part of a listing that was made under the lease x. If nothing
// was changed between its parts, all names are known at its end. mu must be held.
func (l *leases) list(x *Lease, after uint64, r *wire.ReaddirReply) {
	version := r.Dir.Attr.Version
	switch {
	case after == 0 && !x.listedWhole(version):
		l.unlist(x)
		x.version = version
	case x.version != version || x.next != after || x.whole:
		return
	}
	if l.names+len(r.Entries) > NamesMax {
		l.unlist(x)
		l.dropNames()
		return
	}
	l.names += len(r.Entries)
	for _, e := range r.Entries {
		x.listed = append(x.listed, listedName{e.Name, e.Inode, e.Cookie, e.Type})
		x.next = e.Cookie
	}
	if r.EOF {
		x.whole, x.home = true, r.Parent
		x.full = x.full || x.floor <= version
	}
}

// listedWhole tells whether the last listing is all that a directory has at a version.
// leases.mu must be held.
func (x *Lease) listedWhole(version uint64) bool {
	return x.whole && x.version == version && x.home != 0
}

// listAdded brings the last listing of a directory up to date, if names were only added since.
// Samba lists one for every file that it makes there, to know that no name differs only by case.
//
// Every change of a name raises the directory's version, and only one that adds a name gives
// a new cookie: if there are as many of those as the version has risen, nothing else was done.
func (t *Tree) listAdded(ctx context.Context, dir ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	x := l.steady(dir)
	if x == nil || !x.full || !x.whole || x.next == 0 {
		l.mu.Unlock()
		return
	}
	m, from, added := &wire.Readdir{Inode: dir, Cookie: x.next, Limit: wire.ReaddirMax}, x.version, x.live-len(x.listed)
	likely := added > 0 && added < wire.ReaddirMax && x.attr.Version == from+uint64(added)
	l.mu.Unlock()
	r := new(wire.ReaddirReply)
	if !likely || t.Do(ctx, ashlar.Cred{Checked: true}, m, r) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if to := r.Dir.Attr.Version; l.firm(dir) == x && x.listedWhole(from) && r.EOF && to == from+uint64(len(r.Entries)) {
		x.version, x.whole = to, false
		l.list(x, m.Cookie, r)
		x.newest = x.whole && len(r.Entries) > 0
	}
}

// listMade adds a name that was just created here to the last listing of its directory. A directory
// gives out cookies in sequence, so the new name gets the one after the newest. mu must be held.
func (l *leases) listMade(m *wire.Make, ino ashlar.Inode) {
	x := l.m[m.Parent]
	if !x.newest || !x.listedWhole(x.attr.Version-1) || l.names >= NamesMax {
		return
	}
	l.names++
	x.version++
	x.next++
	x.listed = append(x.listed, listedName{m.Name, ino, x.next, m.Type})
}

// Lists reports whether a directory can probably be listed in one part without the leader.
func (t *Tree) Lists(dir ashlar.Inode, most int) bool {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.steady(dir)
	return x != nil && x.listedWhole(x.attr.Version) && len(x.listed) <= most
}

// lastListed returns the cookie that a directory ends with, if it is listed whole as it is now.
func (t *Tree) lastListed(dir ashlar.Inode) (cookie uint64, ok bool) {
	l := &t.leases
	left := t.left()
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.firm(dir); left > 0 && x != nil && x.known && x.listedWhole(x.attr.Version) {
		return x.next, true
	}
	return 0, false
}

// cachedDir answers a part of a listing if all of it is known under leases.
func (t *Tree) cachedDir(m *wire.Readdir) (*wire.ReaddirReply, bool) {
	if t.left() == 0 {
		return nil, false
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.firm(m.Inode)
	if x == nil || !x.known || !x.listedWhole(x.attr.Version) {
		return nil, false
	}
	x.used = true
	from, _ := slices.BinarySearchFunc(x.listed, m.Cookie+1, func(e listedName, c uint64) int { return cmp.Compare(e.cookie, c) })
	rest := x.listed[from:]
	r := &wire.ReaddirReply{Plus: m.Plus, EOF: true, Parent: x.home, Dir: wire.Leased{Attr: x.attr}}
	if m.Limit > 0 && len(rest) > int(m.Limit) {
		rest, r.EOF = rest[:m.Limit], false
	}
	r.Entries = make([]wire.DirEntry, len(rest))
	for k, e := range rest {
		r.Entries[k] = wire.DirEntry{Name: e.name, Inode: e.ino, Type: e.kind, Cookie: e.cookie}
	}
	if !m.Plus {
		return r, true
	}
	for k := range r.Entries {
		e := &r.Entries[k]
		y := l.firm(e.Inode)
		if y == nil || !y.known {
			return nil, false
		}
		y.used = true
		e.Attr, e.Object = y.attr, y.object
	}
	return r, true
}

// CachedName returns what a name leads to, 0 for nothing, if that is known
// under a lease on its directory.
func (t *Tree) CachedName(dir ashlar.Inode, s string) (ino ashlar.Inode, ok bool) {
	return t.View().name(dir, s)
}

func (v View) name(dir ashlar.Inode, s string) (ino ashlar.Inode, ok bool) {
	if v.left == 0 || s == "." || s == ".." || len(s) > ashlar.NameMax {
		return 0, false
	}
	l := &v.t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.firm(dir)
	if x == nil || l.changing[place{dir, s}] > 0 {
		return 0, false
	}
	x.used = true
	x.ahead.found++
	n, ok := x.names[s]
	return n.ino, ok || x.full
}

// wholeMax is how many names a directory has at most that is listed to know them all.
const wholeMax = 8 * wire.ReaddirMax

// knowWhole lists a directory that is being changed here, so that it is known what is
// not there, and tells whether it has.
func (t *Tree) knowWhole(ctx context.Context, dir ashlar.Inode) bool {
	l := &t.leases
	l.mu.Lock()
	x := l.own(dir)
	if x == nil || x.full || x.large {
		l.mu.Unlock()
		return false
	}
	x.large = true // unless it turns out not to be
	l.mu.Unlock()
	m := wire.Readdir{Inode: dir, Limit: wire.ReaddirMax}
	for range wholeMax / wire.ReaddirMax {
		r := new(wire.ReaddirReply)
		if t.Do(ctx, ashlar.Cred{Checked: true}, &m, r) != nil {
			return false
		}
		if r.EOF {
			l.mu.Lock()
			defer l.mu.Unlock()
			x.large = !x.full
			return x.full
		}
		m.Cookie = r.Entries[len(r.Entries)-1].Cookie
	}
	return false
}

// versionOf returns the version that a directory is known in under a lease, 0 for
// none.
func (l *leases) versionOf(dir ashlar.Inode) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.firm(dir); x != nil && x.known {
		return x.attr.Version
	}
	return 0
}

// missing notes that a name was not there while its directory was as in a version.
func (l *leases) missing(dir ashlar.Inode, s string, version uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.firm(dir); x != nil && x.known && version > 0 && x.attr.Version == version && len(s) <= ashlar.NameMax {
		l.name(dir, s, 0, version)
	}
}

// place is a name in a directory.
type place struct {
	dir  ashlar.Inode
	name string
}

// change has the leader asked for a name until end is called: it is taking what
// the name leads to away, and has perhaps done so before that is known here.
func (l *leases) change(dir ashlar.Inode, s string) (end func()) {
	p := place{dir, s}
	l.mu.Lock()
	l.changing[p]++
	l.mu.Unlock()
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.changing[p]--; l.changing[p] == 0 {
			delete(l.changing, p)
		}
	}
}
