package metacache

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Who looks at one file of a directory after the other, by name, has the leader asked
// for each. After some, a part of the directory is listed with what its names lead to:
// one answer for what would have been many. If most of what a part tells is not asked
// for, the next is listed only after many more.
const (
	// LookAheadAfter is how many names are looked up one by one first.
	LookAheadAfter = 4
	// lookAheadBatch is how many names are in a part.
	lookAheadBatch = 1024
	// lookAheadUseful is how many of a part must have been asked for when the next is listed;
	// otherwise that waits lookAheadDoubt times as long.
	lookAheadUseful = lookAheadBatch / 16
	lookAheadDoubt  = 8
)

// listedAhead is how far a directory was listed for who looks names up. leases.mu guards it.
type listedAhead struct {
	missed, timeout int // names that the leader was asked for, and how many may be
	found           int // names that were known, since the last part
	cookie          uint64
	version         uint64
}

// lookAhead lists the next part of a directory if it is time, and tells whether it has.
func (t *Tree) lookAhead(ctx context.Context, dir ashlar.Inode) bool {
	l := &t.leases
	l.mu.Lock()
	x := l.firm(dir)
	if x == nil || !x.known {
		l.mu.Unlock()
		return false
	}
	h := &x.ahead
	if h.missed++; h.missed <= max(h.timeout, LookAheadAfter) {
		l.mu.Unlock()
		return false
	}
	if h.cookie > 0 && h.found < lookAheadUseful {
		h.timeout = max(h.timeout, LookAheadAfter) * lookAheadDoubt
	} else {
		h.timeout = 0
	}
	h.missed, h.found = 0, 0
	if h.version != x.attr.Version {
		h.cookie, h.version = 0, x.attr.Version
	}
	m := &wire.Readdir{Inode: dir, Cookie: h.cookie, Limit: lookAheadBatch, Plus: true, Idle: true}
	l.mu.Unlock()
	r := new(wire.ReaddirReply)
	if t.Do(ctx, ashlar.Cred{Checked: true}, m, r) != nil || len(r.Entries) == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.cookie = r.Entries[len(r.Entries)-1].Cookie; r.EOF {
		h.cookie = 0 // from the start, should they be forgotten
	}
	return true
}
