package metacache

import (
	"container/list"
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Small files that are read one after the other, in the order of their directory, as
// grep -r and tar do, would each be a round trip that is waited for. Those that follow
// are read before somebody asks.
//
// What was read so is answered with only under the lease that it was begun under, which
// has not been away since (a leased is never leased again), and only if nothing was
// written here under it: before that it is forgotten, and what was read or written here
// is not read ahead any more. It keeps no lease from being given back, and that it could
// not be read is told to nobody.
const (
	// FollowSize is the largest of them, in bytes, and followFiles how many are read
	// ahead of the one that is being read; fewer at the beginning.
	FollowSize  = 64 << 10
	followFiles = 16
	followFirst = 4
	// followNear is how many files may be read, by others, between two of a row.
	followNear = 16
	// followFlight is how many are being read, and followHeld how much of what was read
	// is kept for who has not asked yet, in bytes.
	followFlight = 32
	followHeld   = 4 << 20
	// followMax is how long one that can not be asked for at once may take.
	followMax = time.Second
)

// order is a file's place among those of its directory. leases.mu guards it.
type order struct {
	after ashlar.Inode // the file that was listed after it, 0 for none
	head  bool         // it was listed before all others
	row   int          // how many before it were read one after the other
	at    uint64       // which one it would be of the files that are read
	// xattrRow is of how many files extended attributes are fetched when its own are asked for.
	xattrRow int
}

// follower is a file that is read before it is asked for. leases.mu guards it.
type follower struct {
	x       *Lease
	version uint64 // of the file
	ref     *object.Ref
	size    int
	data    []byte         // once it was read, and not modified any more
	then    []func([]byte) // who waits for that
	asked   bool           // somebody has read, or waits for, its end
	place   *list.Element  // in following.held, if it is there
}

// following is the files that were read so. leases.mu guards it.
type following struct {
	files  uint64    // that were read from their beginning, by anybody
	row    uint64    // of those, the last that was one of a row
	flight int       // being read
	held   list.List // of *follower that were not asked for, oldest first
	bytes  int       // of those
}

// lineUp notes the order of the files in a part of a listing of the directory x. mu must
// be held.
func (l *leases) lineUp(x *Lease, after uint64, r *wire.ReaddirReply) {
	var last *Lease
	if after > 0 && after == x.tailAt {
		last = l.m[x.tail]
	}
	for k := range r.Entries {
		e := &r.Entries[k]
		y := l.m[e.Inode]
		if e.Type != ashlar.TypeFile || y == nil {
			continue
		}
		if last != nil {
			last.after = e.Inode
		}
		y.head = last == nil && after == 0
		last = y
	}
	if n := len(r.Entries); n > 0 && last != nil {
		x.tail, x.tailAt = last.ino, r.Entries[n-1].Cookie
	}
}

// ReadFollowers is called when a file is read from its beginning, under the lease x: if those
// before it were, too, it has those read that follow. It does not block.
func (t *Tree) ReadFollowers(x *Lease) {
	l := &t.leases
	l.mu.Lock()
	begun := l.next(x)
	l.mu.Unlock()
	for _, f := range begun {
		t.readFollower(f)
	}
}

// next returns the files to be read after x, and notes that they are. mu must be held.
func (l *leases) next(x *Lease) (begun []*follower) {
	s := &l.follow
	s.files++
	near := func(at uint64) bool { return at > 0 && s.files-at <= followNear }
	switch {
	case x.row > 0 && near(x.at):
		s.row = s.files
	case x.head && near(s.row): // who has read one directory so is likely to go on with the next
		x.row = 1
	default:
		x.row = 0
	}
	next := l.m[x.after]
	if next == nil {
		return nil
	}
	next.row, next.at = min(x.row+1, followFiles), s.files
	ahead, have := min(followFirst*x.row, followFiles), 0 // none unless it is one of a row
	var fresh []*Lease
	y := next
	for ; y != nil && have+len(fresh) < ahead; y = l.m[y.after] {
		if y.follows() {
			fresh = append(fresh, y)
		} else {
			have++
		}
	}
	if y != nil && len(fresh) < ahead/2 { // many at a time share what it costs to ask
		return nil
	}
	for _, y := range fresh {
		if s.flight >= followFlight || y.follower != nil { // or the order goes round
			break
		}
		s.flight++
		y.follower = &follower{x: y, version: y.attr.Version, size: int(y.attr.Size), ref: &object.Ref{Object: y.object, Owner: y.ino}}
		y.tried = true
		begun = append(begun, y.follower)
	}
	return begun
}

// follows tells whether a file can be read before it is asked for, which is done once.
// leases.mu must be held.
func (x *Lease) follows() bool {
	a := &x.attr
	return x.begun == 0 && !x.tried && x.mode != wire.LeaseNone && x.giving == nil && x.known && !x.going &&
		a.Type == ashlar.TypeFile && a.Nlink > 0 && a.Size > 0 && a.Size <= FollowSize && len(x.object.Layout.Segments) > 0
}

// readFollower reads a file that somebody may ask for.
func (t *Tree) readFollower(f *follower) {
	buf := make([]byte, (f.size+ashlar.BlockSize-1)/ashlar.BlockSize*ashlar.BlockSize)
	done := func(err error) {
		if err != nil {
			buf = nil
		}
		for _, then := range t.leases.wasRead(f, buf) {
			then(f.data)
		}
	}
	if t.o.Data.StartRead(f.ref, buf, 0, done) {
		return
	}
	if t.work.Base.Err() != nil {
		done(t.work.Base.Err())
		return
	}
	t.work.Go(func() {
		ctx, cancel := context.WithCancel(t.work.Base)
		defer cancel()
		defer t.o.Clock.AfterFunc(followMax, cancel)()
		done(t.o.Data.ReadAt(ctx, f.ref, buf, 0))
	})
}

// wasRead takes in what was read of a file, nil if it could not be, and returns who
// waits for it.
func (l *leases) wasRead(f *follower, buf []byte) (then []func([]byte)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.follow
	s.flight--
	then, f.then = f.then, nil
	if buf == nil {
		l.unfollow(f.x)
		return then
	}
	f.data = buf[:f.size]
	switch {
	case f.asked:
		l.unfollow(f.x)
	case f.x.follower == f:
		f.place = s.held.PushBack(f)
		for s.bytes += cap(f.data); s.bytes > followHeld; {
			l.unfollow(s.held.Front().Value.(*follower).x)
		}
	}
	return then
}

// unfollow forgets what was read ahead of a file. mu must be held.
func (l *leases) unfollow(x *Lease) {
	if f := x.follower; f != nil && f.place != nil {
		l.follow.held.Remove(f.place)
		l.follow.bytes -= cap(f.data)
	}
	x.follower = nil
}

// Followed has then called with what was read of a file before it was asked for, perhaps
// when that is there, with nil if it could not be; it tells whether it has. The lease x
// must be in use.
func (t *Tree) Followed(x *Lease, off uint64, n int, then func([]byte)) bool {
	l := &t.leases
	l.mu.Lock()
	f := x.follower
	if f == nil {
		l.mu.Unlock()
		return false
	}
	if !x.known || x.attr.Version != f.version || off >= uint64(f.size) {
		l.unfollow(x)
		l.mu.Unlock()
		return false
	}
	f.asked = f.asked || off+uint64(n) >= uint64(f.size) // the cache above has it then
	if f.data == nil {
		f.then = append(f.then, then)
		l.mu.Unlock()
		return true
	}
	if f.asked {
		l.unfollow(x)
	}
	l.mu.Unlock()
	then(f.data)
	return true
}
