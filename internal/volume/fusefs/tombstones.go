package fusefs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tombstones keeps the attributes of recently removed inodes. A process may still have a removed
// directory as its working directory, or hold a removed file with O_PATH. A local file system
// continues to report and change their attributes.
type tombstones struct {
	mu   sync.Mutex
	m    map[ashlar.Inode]ashlar.Attr
	list []ashlar.Inode // a ring, oldest at next
	next int
	// open has a channel for each removal in progress, which is closed at its end.
	open map[chan struct{}]bool
}

// tombstonesMax limits the tombstones.
const tombstonesMax = 1024

// beginRemoval notes a removal in progress until over is called. Meanwhile the leader may have deleted
// an inode that has no tombstone yet.
func (g *tombstones) beginRemoval() (over func()) {
	ch := make(chan struct{})
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		g.open = map[chan struct{}]bool{}
	}
	g.open[ch] = true
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.open, ch)
		close(ch)
	}
}

// find returns a tombstone. If there is none, it first waits for the removals in progress.
func (g *tombstones) find(ctx context.Context, ino ashlar.Inode) (ashlar.Attr, bool) {
	g.mu.Lock()
	a, ok := g.m[ino]
	open := slices.Collect(maps.Keys(g.open))
	g.mu.Unlock()
	if ok || len(open) == 0 {
		return a, ok
	}
	for _, ch := range open {
		select {
		case <-ch:
		case <-ctx.Done():
			return a, false
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	a, ok = g.m[ino]
	return a, ok
}

// add keeps a tombstone if the inode has lost its last name.
func (g *tombstones) add(a *ashlar.Attr) {
	if a.Nlink == 0 && a.Inode != 0 {
		g.remember(a)
	}
}

// remember keeps attributes of what may be gone when somebody asks for them.
func (g *tombstones) remember(a *ashlar.Attr) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.m == nil {
		g.m = map[ashlar.Inode]ashlar.Attr{}
	}
	if len(g.list) < tombstonesMax {
		g.list = append(g.list, a.Inode)
	} else {
		delete(g.m, g.list[g.next])
		g.list[g.next] = a.Inode
		g.next = (g.next + 1) % tombstonesMax
	}
	g.m[a.Inode] = *a
}

// fallBack replaces the error ashlar.Stale with the inode's tombstone.
func (g *tombstones) fallBack(ctx context.Context, ino ashlar.Inode, a ashlar.Attr, err error) (ashlar.Attr, error) {
	if !errors.Is(err, ashlar.Stale) {
		return a, err
	}
	if old, ok := g.find(ctx, ino); ok {
		return old, nil
	}
	return a, err
}

// change is fallBack for a permitted change of attributes. It changes only the tombstone.
func (g *tombstones) change(m *wire.SetAttr, a ashlar.Attr, err error) (ashlar.Attr, error) {
	if !errors.Is(err, ashlar.Stale) || m.Valid&wire.SetSize != 0 {
		return a, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	old, ok := g.m[m.Inode]
	if !ok {
		return a, err
	}
	now := time.Now().UnixNano()
	for _, t := range []struct {
		to          *int64
		given       int64
		set, setNow uint32
	}{{&old.Atime, m.Atime, wire.SetAtime, wire.SetAtimeNow}, {&old.Mtime, m.Mtime, wire.SetMtime, wire.SetMtimeNow}} {
		switch {
		case m.Valid&t.set != 0:
			*t.to = t.given
		case m.Valid&t.setNow != 0:
			*t.to = now
		}
	}
	if m.Valid&wire.SetUID != 0 {
		old.UID = m.UID
	}
	if m.Valid&wire.SetGID != 0 {
		old.GID = m.GID
	}
	if m.Valid&(wire.SetUID|wire.SetGID|wire.SetKill) != 0 && old.Type != ashlar.TypeDir {
		old.Mode = withoutSetid(old.Mode)
	}
	if m.Valid&wire.SetMode != 0 {
		old.Mode = m.Mode
	}
	old.Ctime = max(now, old.Ctime)
	g.m[m.Inode] = old
	return old, nil
}

// withoutSetid is a mode after a change of owner.
func withoutSetid(mode uint16) uint16 {
	mode &^= ashlar.ModeSetuid
	if mode&0o010 != 0 {
		mode &^= ashlar.ModeSetgid
	}
	return mode
}
