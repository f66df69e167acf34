package metacache

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of what is known under leases.
const (
	// LeasesMax is how many leases are held; beyond it those not used are given
	// back. It is below what the leader allows.
	LeasesMax = 48 << 10
	// NamesMax is how many names of directories are remembered.
	NamesMax = 256 << 10
	// evictBatch is how many leases are given back together.
	evictBatch = 1024
	// evictLook is how many leases are looked at for that.
	evictLook = 4 * evictBatch
	// ContendedFor is how long no lease is asked to be exclusive after others were
	// found to have it.
	ContendedFor = time.Second
)

// leases is what this client holds leases on, and what it knows under them.
type leases struct {
	mu    sync.Mutex
	m     map[ashlar.Inode]*Lease
	names int // in all directories
	limit int // LeasesMax, unless LimitLeases has lowered it
	// asks counts operations asked. An answer gives no lease if it was asked
	// before its inode's lease was given back, or before all were.
	asks           uint64
	outdatedGrants outdatedGrants
	evicting       bool
	// overtaken has the inodes that this client has changed without a lease. The replies to the
	// operations that had begun by then may show an older state.
	overtaken outdatedGrants
	// downgrading says that a scan of downgrade is scheduled.
	downgrading bool
	// waiting is accesses that wait for a lease, or for one to be given back.
	waiting map[ashlar.Inode][]*Demand
	// invalidating has the files whose cached pages from an expired session are still being invalidated,
	// although they may have a new lease. The channel is closed when that ends.
	invalidating map[ashlar.Inode]<-chan struct{}
	// changing is names that operations under way take away, by how many.
	changing map[place]int
	unlinks  []*unlink
	buffered changeBuffer
	records  records
	follow   following
	fetched  fetched
	counts   changeCounts
}

// Lease is a lease and what is known under it. leases.mu guards it.
type Lease struct {
	ino  ashlar.Inode
	mode wire.LeaseMode
	used bool // since eviction looked last
	record
	dir
	uses
	giving *giving // nothing is learnt of the lease meanwhile
	going  bool    // the file may be being removed: an open asks the leader
	// announced says that this client has raised the file's version under this exclusive lease.
	announced bool
	// unshared says that this client has held the exclusive lease since it created the inode.
	unshared bool
	// unchanged says that the inode was not changed, nor its data used, since the last scan of downgrade.
	unchanged bool
	// keepUntil is the time before which the exclusive lease must not be returned. See KeepExclusive.
	keepUntil clock.Time
	// lateWrites has the ranges of abandoned writes, and the time until which each may arrive.
	lateWrites map[Span]clock.Time
	// suspended is closed when a suspension ends (reclaim.go); nil if there is none.
	suspended chan struct{}

	ahead listedAhead
	order
	follower *follower // its data, if that is read before it is asked for
	tried    bool      // it was, once

	// changes counts the metadata operations on the inode that this client has begun.
	changes uint64
	// counted tells, of a directory, whether a limit counts what is made in it.
	counted counted
	// contended is when it could not be made exclusive.
	contended clock.Time
}

// record is what is known of an inode. leases.mu guards it.
type record struct {
	known  bool // attr is what the leader has
	attr   ashlar.Attr
	object wire.Object
	hint   string // the name that chunks note, "" if it is not known
	// unknown is when attr stopped being known: only what is asked later tells.
	unknown uint64
	// home is the directory that it has a name in, 0 if that is not known; of a directory
	// the only one.
	home ashlar.Inode
	// entry is a name that it has; the zero value if none is known.
	entry place
	// xattrs is all extended attributes, nil if they are not known or attr says that there
	// are none.
	xattrs map[string][]byte
	// manyXattrs says that they are too large to be fetched.
	manyXattrs bool
}

// giving is a lease being given back.
type giving struct {
	keep    wire.LeaseMode
	gate    bool          // uses wait until it is over
	done    bool          // the mode is at most keep, the leader may not know
	over    chan struct{} // closed when it does, or does not care
	expired chan struct{} // which expiry of a session it is for, nil for none
}

func (l *leases) init() {
	l.m, l.limit = map[ashlar.Inode]*Lease{}, LeasesMax
	l.waiting = map[ashlar.Inode][]*Demand{}
	l.invalidating = map[ashlar.Inode]<-chan struct{}{}
	l.changing = map[place]int{}
	l.counts.running = map[ashlar.Inode]int{}
	l.buffered.init()
}

// LimitLeases lowers the number of leases from which unused ones are returned. It saves the memory of a
// reader that visits each file once.
func (t *Tree) LimitLeases(n int) {
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	t.leases.limit = min(n, LeasesMax)
}

// ask numbers an operation.
func (l *leases) ask() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asks++
	return l.asks
}

// firm returns an inode's lease if answers may be given under it. mu must be
// held.
func (l *leases) firm(ino ashlar.Inode) *Lease {
	x := l.m[ino]
	if x == nil || x.mode == wire.LeaseNone || x.giving != nil && !x.giving.done {
		return nil
	}
	return x
}

// left is how long answers may be given from what is known here, and caches
// above be filled: until those are dropped, shortly before the session's lease is
// over (I-6).
func (t *Tree) left() time.Duration {
	if t.o.Lease == nil {
		return 0
	}
	l := &t.leases
	l.mu.Lock()
	n := len(l.m)
	l.mu.Unlock()
	return max(0, t.o.Lease()-leaseMargin-time.Duration(n)*dropTime)
}

// Away tells whether the session's lease is over: nothing is heard of the masters.
func (t *Tree) Away() bool { return t.o.Lease != nil && t.o.Lease() <= 0 }

// Accepted is how long what caches above give back is taken in: as long as the
// session's lease holds.
func (t *Tree) Accepted() time.Duration {
	if t.o.Lease == nil {
		return 0
	}
	return max(0, t.o.Lease())
}

// Do has the leader do an operation and takes in what its answer tells.
func (t *Tree) Do(ctx context.Context, cred ashlar.Cred, m, reply wire.Message) error {
	defer t.beginChange(ctx, m)()
	defer t.leases.leaves(m)()
	asked := t.leases.ask()
	return t.answered(ctx, asked, m, reply, t.o.Meta.Do(ctx, cred, m, reply))
}

// DoIn is do in one session only.
func (t *Tree) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, m, reply wire.Message) error {
	defer t.leases.leaves(m)()
	asked := t.leases.ask()
	return t.answered(ctx, asked, m, reply, t.o.Meta.DoIn(ctx, in, cred, m, reply))
}

// DoCommits has the leader commit several files, in one session only. If it does, done is
// called with what becomes of each, and returns where its data is.
func (t *Tree) DoCommits(ctx context.Context, in ashlar.SessionID, m *wire.Commits, done func(k int, a *ashlar.Attr) wire.Object) {
	defer t.leases.leaves(m)()
	asked := t.leases.ask()
	var r wire.CommitsReply
	if err := t.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, &r); err != nil || len(r.Attrs) != len(m.List) {
		for k := range m.List {
			t.Doubt(m.List[k].Inode)
		}
		return
	}
	for k := range r.Attrs {
		o := done(k, &r.Attrs[k])
		t.learnAfter(asked, true, &r.Attrs[k], &o, wire.LeaseNone)
	}
}

// answered takes in the answer to an operation, or that there is none.
func (t *Tree) answered(ctx context.Context, asked uint64, m, reply wire.Message, err error) error {
	if err != nil {
		if Unsure(ctx, err) {
			t.doubt(m)
		}
		return err
	}
	if m, ok := m.(*wire.Clone); ok {
		t.forget(m.Source) // it has another layer now
	}
	switch r := reply.(type) {
	case *wire.Entry:
		t.learnEntry(asked, wire.Changes(m), r)
		t.learnNames(m, r)
		t.leases.learnAnnounced(asked, m, r)
	case *wire.ReserveReply:
		t.learnEntry(asked, true, &r.Entry)
	case *wire.ReaddirReply:
		t.learnDir(asked, m.(*wire.Readdir), r)
	}
	return nil
}

// Unsure tells whether an operation may have taken effect although it failed.
func Unsure(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return true
	}
	if wire.IsDelegated(err) {
		return false
	}
	k := ashlar.KindOf(err)
	return k == ashlar.Other || k == ashlar.IO || k >= ashlar.NotLeader && k < ashlar.TooManySymlinks
}

// doubt forgets what an operation may have changed.
func (t *Tree) doubt(m wire.Message) {
	inos, names := touched(m)
	for _, ino := range inos {
		t.Doubt(ino)
	}
	for _, p := range names {
		t.doubtName(p.dir, p.name)
	}
}

// Doubt forgets an inode's attributes, and has caches above drop it.
func (t *Tree) Doubt(ino ashlar.Inode) {
	t.forget(ino)
	if t.o.Drop != nil {
		t.Dropping(ino, Span{}) // later: what failed may hold locks that it waits for
	}
}

// doubtName does so with a directory and with what a name leads to there. If that is not
// known it may be any inode: the attributes of all are asked for again.
func (t *Tree) doubtName(dir ashlar.Inode, s string) {
	l := &t.leases
	l.mu.Lock()
	var ino ashlar.Inode
	if x := l.m[dir]; x != nil {
		ino = x.names[s].ino
		l.clearNames(x)
		x.floor = max(x.floor, x.attr.Version+1) // a reply from before the change may still arrive
	}
	if ino == 0 {
		for _, x := range l.m {
			x.forget(l.asks)
		}
	}
	l.mu.Unlock()
	t.Doubt(dir)
	if ino != 0 {
		t.Doubt(ino)
	}
}

func (t *Tree) learnEntry(asked uint64, changed bool, e *wire.Entry) {
	t.ahead(e)
	t.learnAfter(asked, changed, &e.Attr, &e.Object, e.Lease)
	if e.Hint != "" {
		t.leases.named(e.Attr.Inode, e.Hint)
	}
	t.orphaned(&e.Attr)
	for k := range e.Also {
		a := &e.Also[k]
		t.learnAfter(asked, changed, &a.Attr, nil, a.Lease)
		t.orphaned(&a.Attr)
		t.files.TakeAttr(a.Attr, false)
	}
}

// named notes what chunks are to note of a file's name; "" if that is not known
// any more.
func (l *leases) named(ino ashlar.Inode, hint string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x != nil {
		x.hint = hint
	}
}

// ahead has an open file know what comes with a higher lease before the lease is
// used.
func (t *Tree) ahead(e *wire.Entry) {
	if e.Lease > t.Holds(e.Attr.Inode) {
		t.files.Take(e, false)
	}
}

// learn takes in the attributes of an inode and a lease that came with them.
func (t *Tree) learn(asked uint64, a *ashlar.Attr, o *wire.Object, mode wire.LeaseMode) {
	t.learnAfter(asked, false, a, o, mode)
}

// learnAfter is learn for an operation that may have changed the inode. If the cache does not keep
// the new attributes, it must not accept older ones from a reply that is still on its way.
func (t *Tree) learnAfter(asked uint64, changed bool, a *ashlar.Attr, o *wire.Object, mode wire.LeaseMode) {
	l := &t.leases
	l.mu.Lock()
	x := l.m[a.Inode]
	if mode != wire.LeaseNone && !l.outdatedGrants.outdated(a.Inode, asked) {
		if x == nil {
			x = &Lease{ino: a.Inode, record: record{unknown: l.overtaken.last(a.Inode)}}
			l.m[a.Inode] = x
		}
		if x.giving == nil && x.suspended == nil && mode > x.mode {
			if x.mode == wire.LeaseNone {
				x.floor = max(x.floor, a.Version) // what was before is of no use
			}
			if x.mode = mode; mode == wire.LeaseExclusive {
				t.scheduleDowngrade()
			}
			if x.first == nil && len(l.waiting[a.Inode]) > 0 {
				x.first = make(chan struct{})
			}
		}
		x.used = true
	}
	if x != nil {
		x.learn(asked, l.asks, a, o)
	}
	if changed && (x == nil || !x.known) {
		l.forget(a.Inode)
	}
	if len(l.m) > l.limit {
		t.startEvict()
	}
	l.mu.Unlock()
}

// learn takes in attributes if they are newer. Two answers of one moment whose
// order can not be told make them unknown.
func (x *Lease) learn(asked, asks uint64, a *ashlar.Attr, o *wire.Object) {
	switch {
	case !x.known && asked <= x.unknown:
		return
	case x.known && (a.Version < x.attr.Version || a.Version == x.attr.Version && a.Ctime < x.attr.Ctime):
		return
	case x.known && a.Version == x.attr.Version && a.Ctime == x.attr.Ctime && !SameButAtime(a, &x.attr):
		x.forget(asks)
		return
	}
	if a.Ctime != x.attr.Ctime { // a mode changes a list
		x.xattrs = nil
	}
	x.attr, x.known = *a, true
	if o != nil {
		x.object = *o
	}
	if a.Type == ashlar.TypeFile && o == nil {
		x.forget(asks) // where its data is was not told
	}
}

// SameButAtime compares attributes but for the access time, which changes without
// a word.
func SameButAtime(a, b *ashlar.Attr) bool {
	c := *a
	c.Atime = b.Atime
	return c == *b
}

// orphaned gives the lease on a file back that has lost its last name and is
// not open here: the leader keeps the file for it.
func (t *Tree) orphaned(a *ashlar.Attr) {
	if a.Nlink > 0 {
		return
	}
	t.files.Lock()
	defer t.files.Unlock()
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[a.Inode]
	if x == nil || x.going || x.giving != nil || t.files.IsOpen(a.Inode) {
		return
	}
	t.work.Go(func() { t.GiveBack([]ashlar.Inode{a.Inode}) })
}

func (x *Lease) forget(asks uint64) {
	x.known, x.unknown, x.home, x.entry, x.xattrs = false, asks, 0, place{}, nil
}

// forget makes an inode's attributes unknown: something that does not answer
// with them changes them.
func (t *Tree) forget(ino ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget(ino)
}

// forget also makes the client ignore an inode's attributes in the replies that it waits for. mu must be held.
func (l *leases) forget(ino ashlar.Inode) {
	if x := l.m[ino]; x != nil {
		x.forget(l.asks)
	} else {
		l.overtaken.add(ino, l.asks)
	}
}

// cachedAttr returns an inode's attributes and object if they are known under a
// lease.
func (t *Tree) cachedAttr(ino ashlar.Inode) (a ashlar.Attr, o wire.Object, ok bool) {
	return t.View().attr(ino)
}

func (v View) attr(ino ashlar.Inode) (a ashlar.Attr, o wire.Object, ok bool) {
	if v.left == 0 {
		return a, o, false
	}
	t := v.t
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.firm(ino)
	if x == nil || !x.known {
		return a, o, false
	}
	x.used = true
	return x.attr, x.object, true
}

// Holds returns the mode of the lease on an inode.
func (t *Tree) Holds(ino ashlar.Inode) wire.LeaseMode {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x != nil {
		return x.mode
	}
	return wire.LeaseNone
}

// Leases returns the leases held, for the session's hello to a new leader: no
// answer of the one before adds any after that.
func (t *Tree) Leases() []wire.HeldLease {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outdatedGrants.addAll(l.asks)
	out := make([]wire.HeldLease, 0, len(l.m))
	for ino, x := range l.m {
		if x.mode != wire.LeaseNone {
			out = append(out, wire.HeldLease{Inode: ino, Mode: x.mode})
		}
	}
	return out
}
