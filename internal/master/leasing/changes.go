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

// generationKeys is the size of each of the two generations of a history.
const generationKeys = 1 << 15

// Changes remembers when metadata keys were last written, and S3 objects deleted, in a leader's term.
// Its logical clock, the position, rises whenever it is reported to a client.
//
// It never misses a change. Every key counts as changed since a position that is too old, or of
// another term. Keys with the same hash count as one.
type Changes struct {
	Term uint64

	mu       sync.Mutex
	position uint64 // the last one reported, or 0
	// Deletions are separate, so that writes never outdate the position for a new object.
	written, deleted history
	// paths has the changes of directory entries and rollback records, except by S3 writes and deletions.
	// They count for every session. The inode number of a directory stands for all of its entries.
	paths history
}

// history has the recent changes of keys, by their hashes.
type history struct {
	newer, older map[uint64]change
	// These summarize the changes of all keys: until now, until newer was begun, and until older was begun.
	latest, rotated, forgotten change
	watches                    map[operationID]*watch
}

// watch keeps a refused operation's position valid, however many other keys change before its retry.
type watch struct {
	keys      []uint64
	forgotten uint64 // replaces history.forgotten for these keys
}

type operationID struct {
	session ashlar.SessionID
	seq     uint64
}

func idOf(o *wire.Operation) operationID { return operationID{o.Session, o.Seq} }

type change struct {
	by    ashlar.SessionID
	at    uint64
	other uint64 // the position of the last change by a different session
}

func (c change) followedBy(s ashlar.SessionID, at uint64) change {
	return change{by: s, at: max(c.at, at), other: c.lastExcept(s)}
}

func (c change) lastExcept(s ashlar.SessionID) uint64 {
	if c.by == s {
		return c.other
	}
	return c.at
}

func (h *history) add(k uint64, by ashlar.SessionID, at uint64) {
	if at == 0 { // every position will be later
		return
	}
	if len(h.newer) == generationKeys {
		for id, w := range h.watches {
			for _, k := range w.keys {
				w.forgotten = max(w.forgotten, h.older[k].lastExcept(id.session))
			}
		}
		h.newer, h.older, h.rotated, h.forgotten = h.older, h.newer, h.latest, h.rotated
		clear(h.newer)
	}
	if h.newer == nil {
		h.newer = map[uint64]change{}
	}
	h.newer[k], h.latest = h.newer[k].followedBy(by, at), h.latest.followedBy(by, at)
}

// last returns an upper bound for the position at which another session last changed one of the keys.
func (h *history) last(id operationID, keys []uint64) (at uint64) {
	w := h.watches[id]
	for _, k := range keys {
		forgotten := h.forgotten.lastExcept(id.session)
		if w != nil && slices.Contains(w.keys, k) {
			forgotten = w.forgotten
		}
		at = max(at, forgotten, h.newer[k].lastExcept(id.session), h.older[k].lastExcept(id.session))
	}
	return at
}

func (h *history) watch(id operationID, keys []uint64) {
	if h.watches == nil {
		h.watches = map[operationID]*watch{}
	}
	h.watches[id] = &watch{keys: keys, forgotten: h.forgotten.lastExcept(id.session)}
}

func hashKey(k []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(k) // never fails
	return h.Sum64()
}

func hashObject(o namespace.ObjectName) uint64 { return hashKey([]byte(o.Key)) ^ uint64(o.Bucket) }

// appendWritten appends the hashes of the keys that must not have been written.
func appendWritten(keys []uint64, d *namespace.Discarded) []uint64 {
	for _, k := range d.Keys {
		keys = append(keys, hashKey(k))
	}
	for _, ino := range d.Inodes {
		keys = append(keys, hashKey(key.Inode(ino)))
	}
	return keys
}

func appendPath(keys []uint64, d *namespace.Discarded) []uint64 {
	for _, k := range d.Path {
		keys = append(keys, hashKey(k))
	}
	return keys
}

// NamesObject reports whether an operation is an S3 write or deletion that Changes tracks by the
// object's name. Its directory entries are not passed to RecordPath, so that gateways can create and
// prune a shared directory without outdating each other's positions.
func NamesObject(o *wire.Operation) bool {
	switch o.Body.(type) {
	case *wire.PutObject, *wire.DeleteObject:
		return o.If != nil
	}
	return false
}

// RecordPath records that a key was written or deleted, if it can be on the path of an object.
func (c *Changes) RecordPath(k []byte) {
	if !namespace.OnPath(k) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addPath(k, c.position)
}

// recordPruned passes the last change in a removed directory on to its entry, because paths now end there.
func (c *Changes) recordPruned(id operationID, dir namespace.PrunedDirectory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addPath(dir.Entry, c.paths.last(id, []uint64{uint64(dir.Inode)}))
}

// addPath records a change of a key, and of its directory. c.mu must be held.
func (c *Changes) addPath(k []byte, at uint64) {
	c.paths.add(hashKey(k), 0, at)
	if dir, ok := key.DirectoryOf(k); ok {
		c.paths.add(uint64(dir), 0, at)
	}
}

// Record records that a session has written a key. The leader's own changes have the session 0.
func (c *Changes) Record(by ashlar.SessionID, k []byte) {
	if !namespace.Discardable(k) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written.add(hashKey(k), by, c.position)
}

// RecordWriter records the end of an exclusive lease, under which a session may have written without a commit.
func (c *Changes) RecordWriter(by ashlar.SessionID, ino ashlar.Inode) { c.Record(by, key.Inode(ino)) }

// recordDeletion records a successful S3 deletion, even if the object did not exist.
func (c *Changes) recordDeletion(by ashlar.SessionID, o namespace.ObjectName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deleted.add(hashObject(o), by, c.position)
}

// report returns a new position, which follows all changes so far.
func (c *Changes) report() wire.Precondition {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.position++
	return wire.AtPosition(c.Term, c.position)
}

// watch adds or replaces the watches of an operation. They last until unwatch.
func (c *Changes) watch(id operationID, d *namespace.Discarded) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written.watch(id, appendWritten(nil, d))
	c.deleted.watch(id, []uint64{hashObject(d.Object)})
	c.paths.watch(id, appendPath(nil, d))
}

func (c *Changes) unwatch(id operationID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.written.watches, id)
	delete(c.deleted.watches, id)
	delete(c.paths.watches, id)
}

// pathChanged reports whether an operation's position is of this term, and d.Path may have changed since.
func (c *Changes) pathChanged(o *wire.Operation, d *namespace.Discarded) bool {
	term, position := o.If.Position()
	if len(d.Path) == 0 || term != c.Term {
		return false
	}
	keys := appendPath(make([]uint64, 0, 8), d)
	c.mu.Lock()
	defer c.mu.Unlock()
	return position <= c.paths.last(idOf(o), keys)
}

// since reports whether another session may have changed the discarded data since an operation's position.
// The session's own changes do not count: after it abandons an operation, its hello precedes them.
func (c *Changes) since(o *wire.Operation, d *namespace.Discarded) bool {
	if c.pathChanged(o, d) {
		return true
	}
	keys := appendWritten(make([]uint64, 0, 8), d)
	if len(keys) == 0 && len(d.Path) == 0 && !d.Creates {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	term, position := o.If.Position()
	return term != c.Term || position <= c.written.last(idOf(o), keys) ||
		d.Creates && position <= c.deleted.last(idOf(o), []uint64{hashObject(d.Object)})
}
