package metacache

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
)

// Limits of what caches above are told to drop at a time. The kernel may wait for
// a page that somebody reads, for as long as that takes, and each such drop holds
// a thread.
const (
	// dropsOfOne is how many parts of one inode are being dropped, or are about to
	// be; beyond it all of it is.
	dropsOfOne = 32
	// dropsAtOnce is how many drops are under way.
	dropsAtOnce = 1024
)

// everyName has caches above drop the names in all directories. How long they may
// keep one they count from when they are told: if this process was paused before
// the answer left it, from after the session's lease was over.
const everyName ashlar.Inode = 0

// drops is what caches above are dropping: each part of an inode once at a time,
// and once more for those who asked meanwhile.
type drops struct {
	slots chan struct{} // dropsAtOnce
	mu    sync.Mutex
	m     map[ashlar.Inode]map[Span]*dropped
}

// dropped is one drop of a part. drops.mu guards it.
type dropped struct {
	done chan struct{}
	next *dropped // begins after this one; nil if nobody asked for it
}

func (d *drops) init() {
	d.slots, d.m = make(chan struct{}, dropsAtOnce), map[ashlar.Inode]map[Span]*dropped{}
}

// add returns a drop that begins after now, and whether it is to be begun by the
// caller: otherwise it follows one that is under way.
func (d *drops) add(ino ashlar.Inode, s *Span) (x *dropped, begin bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	parts := d.m[ino]
	if parts == nil {
		parts = map[Span]*dropped{}
		d.m[ino] = parts
	}
	if parts[*s] == nil && len(parts) >= dropsOfOne {
		*s = Span{}
	}
	now := parts[*s]
	if now == nil {
		x = &dropped{done: make(chan struct{})}
		parts[*s] = x
		return x, true
	}
	if now.next == nil {
		now.next = &dropped{done: make(chan struct{})}
	}
	return now.next, false
}

// end ends a drop and returns the one that follows it, if any.
func (d *drops) end(ino ashlar.Inode, s Span, x *dropped) (next *dropped) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(x.done)
	if x.next != nil {
		d.m[ino][s] = x.next
		return x.next
	}
	if delete(d.m[ino], s); len(d.m[ino]) == 0 {
		delete(d.m, ino)
	}
	return nil
}

// Dropping has caches above drop a part of an inode, or more, and returns a
// channel that is closed when they have.
func (t *Tree) Dropping(ino ashlar.Inode, s Span) <-chan struct{} {
	d := &t.drops
	x, begin := d.add(ino, &s)
	if !begin {
		return x.done
	}
	go func() {
		for x := x; x != nil; x = d.end(ino, s, x) {
			d.slots <- struct{}{}
			t.o.Drop(ino, s.Off, s.End-s.Off)
			<-d.slots
		}
	}()
	return x.done
}

// around is the drops of parts that a wait for one inode has begun. What it asked
// for before it does not ask for again.
type around map[Span]<-chan struct{}

// dropped has caches above drop these parts, and tells whether they soon have.
func (a around) dropped(t *Tree, ino ashlar.Inode, parts []Span) bool {
	for _, s := range parts {
		if a[s] == nil {
			a[s] = t.Dropping(ino, s)
		}
	}
	done := true
	for _, s := range parts {
		_ = t.work.WaitAtMost(context.Background(), a[s], DropLook)
		done = done && background.IsClosed(a[s])
	}
	return done
}

// dropSoon has caches above drop an inode, but for parts of which somebody may
// hold pages, and does not wait long: those follow.
func (t *Tree) dropSoon(ino ashlar.Inode) {
	defer t.files.Dropped(ino)
	begun := around{}
	if !begun.dropped(t, ino, []Span{{}}) {
		begun.dropped(t, ino, t.leases.around(ino))
	}
}
