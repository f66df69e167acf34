package names

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// HoldMax is how many directories a Hold should have at most: their leases must all fit.
const HoldMax = LeasesMax * 2 / 3

// Hold delays changes of the names in some directories for a short time, so that a busy tree can
// be listed. Other clients wait because the leases are in use, and callers of this client wait
// in beginChange. A Hold is a best effort: a directory whose lease is being recalled is not
// held. Only equal versions prove that a directory has not changed.
type Hold struct {
	t        *Tree
	released chan struct{}
	dirs     map[ashlar.Inode]*Lease // nil without a lease in use; guarded by leases.mu
}

// Hold returns a hold of no directory. It releases itself after the given time, which also
// ends any deadlock with a client that waits for it.
func (t *Tree) Hold(longest time.Duration) *Hold {
	h := &Hold{t: t, released: make(chan struct{}), dirs: map[ashlar.Inode]*Lease{}}
	t.leases.mu.Lock()
	t.leases.holds = append(t.leases.holds, h)
	t.leases.mu.Unlock()
	t.o.Clock.AfterFunc(longest, h.Release)
	return h
}

// Add holds a directory, unless the hold is released, and returns its present version.
func (h *Hold) Add(ctx context.Context, dir ashlar.Inode) (version uint64, err error) {
	h.use(dir)
	version, err = h.t.Version(ctx, dir)
	h.use(dir) // the answer may have brought the lease
	return version, err
}

func (h *Hold) use(dir ashlar.Inode) {
	l := &h.t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.Released() || h.dirs[dir] != nil {
		return
	}
	x := l.m[dir]
	if x == nil || x.mode == wire.LeaseNone || x.giving != nil {
		x = nil
	} else {
		x.begin()
	}
	h.dirs[dir] = x
}

// Released tells whether the hold has ended.
func (h *Hold) Released() bool { return background.IsClosed(h.released) }

// Release ends the hold. It may be called more than once.
func (h *Hold) Release() {
	l := &h.t.leases
	l.mu.Lock()
	dirs := h.dirs
	if dirs != nil {
		h.dirs = nil
		close(h.released)
		l.holds = slices.DeleteFunc(l.holds, func(other *Hold) bool { return other == h })
	}
	l.mu.Unlock()
	for _, x := range dirs {
		if x != nil {
			h.t.EndUse(x)
		}
	}
}

// holding returns a hold of the directory of one of the names, or nil. mu must be held.
func (l *leases) holding(names []place) *Hold {
	for _, h := range l.holds {
		for _, p := range names {
			if _, held := h.dirs[p.dir]; held {
				return h
			}
		}
	}
	return nil
}

// Version returns the version that a directory has at the leader. Unlike GetAttr, it never lags
// behind an operation of this client whose answer is still on its way.
func (t *Tree) Version(ctx context.Context, dir ashlar.Inode) (uint64, error) {
	l := &t.leases
	l.mu.Lock()
	steady := l.steady(dir) != nil
	l.mu.Unlock()
	if a, known := t.Known(dir); known && steady {
		return a.Version, nil
	}
	a, err := t.DoEntry(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: dir})
	return a.Version, err
}
