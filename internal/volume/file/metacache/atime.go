package metacache

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of access times.
const (
	// AccessDelay is how long after a read the leader is told, together with
	// what else was read meanwhile.
	AccessDelay = 2 * time.Second
	// AccessesMax is how many inodes are remembered that were read and of which
	// the leader was not told; beyond it reads leave no trace.
	AccessesMax = 64 << 10
)

// accesses is when what was read here. It is only told, and only shown, while
// the access time that it takes the place of is the one that was known.
type accesses struct {
	mu    sync.Mutex
	m     map[ashlar.Inode]access
	timer bool // telling is scheduled
}

type access struct {
	was, at int64
	told    bool // kept for attributes of before that are still on their way
}

// Accessed notes that something was read, given its attributes as Shown left
// them.
func (t *Tree) Accessed(a *ashlar.Attr) {
	at := max(t.Now(), a.Mtime, a.Ctime)
	x := &t.read
	x.mu.Lock()
	defer x.mu.Unlock()
	old, ok := x.m[a.Inode]
	switch {
	case at == a.Atime || !ok && len(x.m) >= AccessesMax:
		return
	case ok && !old.told:
		old.at = at
	default:
		old = access{was: a.Atime, at: at}
	}
	if x.m == nil {
		x.m = map[ashlar.Inode]access{}
	}
	x.m[a.Inode] = old
	t.scheduleAccessed()
}

// Shown puts the time of a read that the leader does not know of yet into
// attributes that it told.
func (t *Tree) Shown(a *ashlar.Attr) {
	x := &t.read
	x.mu.Lock()
	defer x.mu.Unlock()
	if old, ok := x.m[a.Inode]; ok && old.was == a.Atime {
		a.Atime = old.at
	}
}

// Unread forgets that an inode was read: its access time is being set.
func (t *Tree) Unread(ino ashlar.Inode) {
	x := &t.read
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.m, ino)
}

// scheduleAccessed tells the leader soon. read.mu must be held.
func (t *Tree) scheduleAccessed() {
	if t.read.timer || t.work.Base.Err() != nil {
		return
	}
	t.read.timer = true
	t.o.Clock.AfterFunc(AccessDelay, func() {
		if t.work.Base.Err() != nil {
			return
		}
		ctx, cancel := t.work.Context()
		defer cancel()
		t.ReportAccessTimes(ctx)
	})
}

// ReportAccessTimes tells the leader what was read. A failure loses access times,
// and nothing else.
func (t *Tree) ReportAccessTimes(ctx context.Context) {
	x := &t.read
	x.mu.Lock()
	x.timer = false
	list := make([]wire.AccessTime, 0, len(x.m))
	for ino, a := range x.m {
		if a.told {
			delete(x.m, ino)
			continue
		}
		list = append(list, wire.AccessTime{Inode: ino, Was: a.was, At: a.at})
	}
	x.mu.Unlock()
	for len(list) > 0 {
		part := list[:min(len(list), wire.AccessedMax)]
		list = list[len(part):]
		err := t.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.Accessed{List: part}, nil)
		for _, a := range part {
			t.accessReported(a, err == nil)
		}
	}
}

// accessReported ends the telling of one access.
func (t *Tree) accessReported(a wire.AccessTime, ok bool) {
	x := &t.read
	x.mu.Lock()
	defer x.mu.Unlock()
	switch old, there := x.m[a.Inode]; {
	case !there:
		return
	case !ok:
		delete(x.m, a.Inode)
		return
	case old.at == a.At:
		x.m[a.Inode] = access{was: a.Was, at: a.At, told: true}
	default: // read again meanwhile
		x.m[a.Inode] = access{was: a.At, at: old.at}
	}
	t.scheduleAccessed()
	l := &t.leases
	l.mu.Lock()
	if y := l.m[a.Inode]; y != nil && y.attr.Atime == a.Was {
		y.attr.Atime = a.At
	}
	l.mu.Unlock()
	t.files.Accessed(a.Inode, a.Was, a.At)
}
