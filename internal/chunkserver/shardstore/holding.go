package shardstore

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Holding is the shards that a disk has for one slot.
type Holding struct {
	Slot
	store *Store
	dir   string
	// names is a lock that is held while a directory is listed or changed. A listing could otherwise miss a renamed file.
	names chan struct{}

	mu       sync.Mutex // never held during I/O
	byGroup  map[ashlar.PGID]tally
	total    tally
	vanished Vanished
}

// tally counts the files of one or more directories.
type tally struct {
	shards, bytes, retiredBytes int64
	suffixed                    int64 // files that are retired or partial
	unlisted                    int64 // directories whose files are not counted yet
}

func (t *tally) add(o tally, sign int64) {
	t.shards += sign * o.shards
	t.bytes += sign * o.bytes
	t.retiredBytes += sign * o.retiredBytes
	t.suffixed += sign * o.suffixed
	t.unlisted += sign * o.unlisted
}

func tallyOf(entries ...wire.ShardEntry) (t tally) {
	for _, e := range entries {
		if e.RetiredAt != 0 {
			t.retiredBytes += int64(e.Stripe.ShardSize)
		} else {
			t.shards++
			t.bytes += int64(e.Stripe.ShardSize)
		}
		if e.RetiredAt != 0 || e.Partial {
			t.suffixed++
		}
	}
	return t
}

// Totals has the fields of the same names in wire.Holding.
type Totals struct {
	Stored, Counted             bool
	Shards, Bytes, RetiredBytes uint64
	Vanished                    Vanished
}

// Vanished counts the live shards that another program has deleted since the store was opened.
type Vanished struct{ Shards, Bytes uint64 }

func newHolding(s *Store, slot Slot) *Holding {
	return &Holding{Slot: slot, store: s, dir: path.Join(s.root, slot.String()), names: make(chan struct{}, 1), byGroup: map[ashlar.PGID]tally{}}
}

func (h *Holding) lock()   { h.names <- struct{}{} }
func (h *Holding) unlock() { <-h.names }

func (h *Holding) groupDir(g ashlar.PGID) string { return path.Join(h.dir, groupName(g)) }

func (h *Holding) path(e wire.ShardEntry) string {
	return path.Join(h.groupDir(e.Stripe.Group), fileName(e))
}

// Totals returns the holding's size without accessing the disk.
func (h *Holding) Totals() Totals {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.total
	return Totals{
		Stored: len(h.byGroup) > 0, Counted: t.unlisted == 0, Vanished: h.vanished,
		Shards: uint64(max(0, t.shards)), Bytes: uint64(max(0, t.bytes)), RetiredBytes: uint64(max(0, t.retiredBytes)),
	}
}

// Groups returns the groups that have a directory, in order.
func (h *Holding) Groups() []ashlar.PGID { return h.groups(0) }

// groups is Groups. Unless only is 0, it omits all other groups.
func (h *Holding) groups(only ashlar.PGID) []ashlar.PGID {
	h.mu.Lock()
	defer h.mu.Unlock()
	if only == 0 {
		return slices.Sorted(maps.Keys(h.byGroup))
	}
	if _, ok := h.byGroup[only]; ok {
		return []ashlar.PGID{only}
	}
	return nil
}

func (h *Holding) tally(g ashlar.PGID) (t tally, exists bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t, exists = h.byGroup[g]
	return t, exists
}

func (h *Holding) setTally(g ashlar.PGID, t tally) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.total.add(h.byGroup[g], -1)
	h.total.add(t, 1)
	h.byGroup[g] = t
}

// count records that a file was added or, with the sign -1, removed. The caller holds the lock.
func (h *Holding) count(e wire.ShardEntry, sign int64) {
	t, _ := h.tally(e.Stripe.Group)
	t.add(tallyOf(e), sign)
	h.setTally(e.Stripe.Group, t)
}

func (h *Holding) forget(g ashlar.PGID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.total.add(h.byGroup[g], -1)
	delete(h.byGroup, g)
}

// scan finds the groups.
func (h *Holding) scan() error {
	names, err := h.store.cfg.FS.List(h.dir)
	for _, name := range names {
		if g, ok := parseGroup(name); ok {
			h.setTally(g, tally{unlisted: 1})
		}
	}
	return err
}

// Count lists all directories, which completes the totals. It removes the empty directories.
func (h *Holding) Count(proceed func() bool) error {
	var first error
	for _, g := range h.Groups() {
		if !proceed() {
			break
		}
		h.lock()
		entries, err := h.listLocked(g)
		if err == nil && len(entries) == 0 {
			h.prune(g)
		}
		h.unlock()
		if first == nil {
			first = err
		}
	}
	return first
}

// List returns the shards of a group.
func (h *Holding) List(g ashlar.PGID) ([]wire.ShardEntry, error) {
	h.lock()
	defer h.unlock()
	return h.listLocked(g)
}

// listLocked returns the shards of a group, and corrects their tally.
func (h *Holding) listLocked(g ashlar.PGID) ([]wire.ShardEntry, error) {
	if _, exists := h.tally(g); !exists {
		return nil, nil
	}
	names, err := h.store.cfg.FS.List(h.groupDir(g))
	if errors.Is(err, fs.ErrNotExist) {
		if err := h.store.present(); err != nil {
			return nil, err
		}
		h.noteVanished(g, tally{})
		h.forget(g)
		return nil, nil
	}
	if err != nil {
		return nil, ashlar.E("list shards", ashlar.IO, h.store.cfg.Dir, err)
	}
	entries := make([]wire.ShardEntry, 0, len(names))
	for _, name := range names {
		if e, ok := parseFile(h.Slot, g, name); ok {
			entries = append(entries, e)
		}
	}
	found := tallyOf(entries...)
	h.noteVanished(g, found)
	h.setTally(g, found)
	return entries, nil
}

// noteVanished counts the shards that a listing has not found. The caller holds the lock.
func (h *Holding) noteVanished(g ashlar.PGID, found tally) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if known := h.byGroup[g]; known.shards > found.shards {
		h.vanished.Shards += uint64(known.shards - found.shards)
		h.vanished.Bytes += uint64(max(pageSize, known.bytes-found.bytes))
	}
}

// findLocked returns the files of one shard. A crash can leave both a whole and a partial file. The whole file comes first.
func (h *Holding) findLocked(id wire.StripeID) ([]wire.ShardEntry, error) {
	if t, _ := h.tally(id.Group); t.suffixed > 0 || t.unlisted > 0 {
		entries, err := h.listLocked(id.Group)
		return slices.DeleteFunc(entries, func(e wire.ShardEntry) bool { return e.Stripe != id }), err
	}
	e := wire.ShardEntry{Stripe: id, Position: h.Position}
	switch _, err := h.store.cfg.FS.Stat(h.path(e)); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil && !vfs.OfDisk(err): // a damaged inode still has its name
		return nil, ashlar.E("find shard", ashlar.IO, h.store.cfg.Dir, err)
	}
	return []wire.ShardEntry{e}, nil
}

// install durably gives a temporary file the name of a shard. If it replaces a retired file, it is retired too.
func (h *Holding) install(temp string, e wire.ShardEntry) error {
	s, dir := h.store, h.groupDir(e.Stripe.Group)
	h.lock()
	defer h.unlock()
	old, err := h.findLocked(e.Stripe)
	if err != nil {
		return err
	}
	if len(old) > 0 {
		e.RetiredAt = old[0].RetiredAt
	}
	_, exists := h.tally(e.Stripe.Group)
	if _, err := s.cfg.FS.Stat(dir); err != nil || !exists {
		if err := s.makeDir(dir); err != nil {
			return err
		}
	}
	if err := s.wrote(s.cfg.FS.Rename(temp, h.path(e))); err != nil {
		return err
	}
	if !slices.Contains(old, e) {
		h.count(e, 1)
	}
	if err := s.syncDir(dir); err != nil {
		return err
	}
	for _, o := range old {
		if o != e {
			if err := h.remove(o); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h *Holding) remove(e wire.ShardEntry) error {
	if err := h.store.wrote(h.store.cfg.FS.Remove(h.path(e))); err != nil {
		return err
	}
	h.count(e, -1)
	return nil
}

func (h *Holding) setRetired(e wire.ShardEntry, at int64) error {
	renamed := e
	renamed.RetiredAt = at
	if err := h.store.wrote(h.store.cfg.FS.Rename(h.path(e), h.path(renamed))); err != nil {
		return err
	}
	h.count(e, -1)
	h.count(renamed, 1)
	return nil
}

// change applies an action to some shards of one group.
func (h *Holding) change(action wire.ShardAction, g ashlar.PGID, ids map[wire.StripeID]bool, now int64) error {
	h.lock()
	defer h.unlock()
	entries, err := h.listLocked(g)
	if err != nil || len(entries) == 0 {
		return err
	}
	left := len(entries)
	for _, e := range entries {
		switch retired := e.RetiredAt != 0; {
		case !ids[e.Stripe]:
		case action == wire.ShardRetire && !retired:
			err = h.setRetired(e, now)
		case action == wire.ShardReinstate && retired:
			err = h.setRetired(e, 0)
		case action == wire.ShardRemove && retired:
			err = h.remove(e)
			left--
		}
		if err != nil {
			return err
		}
	}
	if err := h.store.syncDir(h.groupDir(g)); err != nil {
		return err
	}
	if left == 0 {
		h.prune(g)
	}
	return nil
}

// prune removes the directory of a group without shards, and the holding's directory with its last group.
// A directory stays if it contains unknown files. The caller holds the lock.
func (h *Holding) prune(g ashlar.PGID) {
	_ = h.store.cfg.FS.Remove(h.groupDir(g))
	if h.forget(g); !h.Totals().Stored {
		_ = h.store.cfg.FS.Remove(h.dir)
		h.store.removeTempDir()
	}
}

// Sync makes the names of all shards durable. A killed process may have left some unsynced.
func (h *Holding) Sync() error {
	for _, g := range h.Groups() {
		if err := h.store.syncDir(h.groupDir(g)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Drop deletes the shards of a group, if allowed returns true immediately before.
func (h *Holding) Drop(g ashlar.PGID, allowed func() bool) error {
	h.lock()
	defer h.unlock()
	if _, exists := h.tally(g); !exists || !allowed() {
		return nil
	}
	if err := h.store.wrote(h.store.cfg.FS.RemoveAll(h.groupDir(g))); err != nil {
		return err
	}
	if err := h.store.syncDir(h.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	h.prune(g)
	return nil
}
