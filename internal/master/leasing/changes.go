package leasing

import (
	"hash/fnv"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// generationKeys is the size of each of the two generations of Changes.
const generationKeys = 1 << 15

// Changes remembers when metadata keys were last changed in a leader's term. Its logical clock, the
// position, rises whenever it is reported to a client.
//
// It never misses a change. Every key counts as changed since a position that is too old, or of
// another term. Keys with the same hash count as one.
type Changes struct {
	Term uint64

	mu           sync.Mutex
	position     uint64 // the last one reported, or 0
	newer, older map[uint64]change
	rotated      uint64 // the position when newer was begun
	forgotten    uint64 // changes up to this position may be missing
}

type change struct {
	by    ashlar.SessionID
	at    uint64
	other uint64 // the position of the last change by a different session
}

func (c change) lastExcept(s ashlar.SessionID) uint64 {
	if c.by == s {
		return c.other
	}
	return c.at
}

func hashKey(k []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(k) // never fails
	return h.Sum64()
}

// Note records that a session has written a key. The leader's own changes have the session 0.
func (c *Changes) Note(by ashlar.SessionID, k []byte) {
	if !namespace.Discardable(k) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.position == 0 { // every position will be later
		return
	}
	if len(c.newer) == generationKeys {
		c.newer, c.older, c.rotated, c.forgotten = c.older, c.newer, c.position, c.rotated
		clear(c.newer)
	}
	if c.newer == nil {
		c.newer = map[uint64]change{}
	}
	h := hashKey(k)
	c.newer[h] = change{by: by, at: c.position, other: c.newer[h].lastExcept(by)}
}

// NoteWriter records the end of an exclusive lease, under which a session may have written without a commit.
func (c *Changes) NoteWriter(by ashlar.SessionID, ino ashlar.Inode) { c.Note(by, key.Inode(ino)) }

// report returns a new position, which follows all changes so far.
func (c *Changes) report() wire.Precondition {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.position++
	return wire.AtPosition(c.Term, c.position)
}

// since reports whether another session may have changed the discarded data since an operation's position.
// The session's own changes do not count: after it abandons an operation, its hello precedes them.
func (c *Changes) since(o *wire.Operation, d *namespace.Discarded) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	term, position := o.If.Position()
	changed := func(k []byte) bool {
		h := hashKey(k)
		return term != c.Term || position <= max(c.forgotten, c.newer[h].lastExcept(o.Session), c.older[h].lastExcept(o.Session))
	}
	return slices.ContainsFunc(d.Keys, changed) || slices.ContainsFunc(d.Inodes, func(ino ashlar.Inode) bool { return changed(key.Inode(ino)) })
}
