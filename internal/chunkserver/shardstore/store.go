// Package shardstore keeps the shards of one disk. docs/internals/format/shard.md specifies the files.
//
// Shards are immutable. The directory tree is the only index, so memory does not grow with their number.
// A failed write or sync fails the disk (I-8). A failed read only counts as damage.
package shardstore

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Config connects a store to its disk. A store that is only read needs no callbacks.
type Config struct {
	FS      vfs.FS
	Dir     string           // of the disk
	Cluster ashlar.ClusterID // zero accepts the files of any cluster

	// Reserve accounts for a new file, or fails with NoSpace.
	Reserve func(bytes uint64) error
	// Enable is called before each new shard. It keeps releases without tiers from opening the disk.
	Enable func() error
	// Present fails if the disk was emptied or unmounted. It may be nil.
	Present func() error
	// GiveUp fails the disk.
	GiveUp func(cause error)
	// Failed returns the cause if the disk has failed.
	Failed func() error
}

// Store is the shards of one disk. Its methods may be called concurrently.
type Store struct {
	cfg    Config
	root   string
	loaded atomic.Bool
	temps  atomic.Uint64 // numbers the temporary files

	mu       sync.Mutex // never held during I/O
	holdings map[slotKey]*Holding
}

type slotKey struct {
	set      wire.ShardSetID
	position uint8
}

// New returns a store without accessing the disk. Requests fail with NotReady until Recover or Load is called.
func New(cfg Config) *Store {
	return &Store{cfg: cfg, root: path.Join(cfg.Dir, DirName), holdings: map[slotKey]*Holding{}}
}

// Recover finds the disk's holdings. It removes abandoned temporary files, and syncs the
// directories that a killed process may have created. An error fails the disk.
func (s *Store) Recover() error {
	exists, err := s.scan()
	if err == nil && exists {
		err = s.cfg.FS.RemoveAll(path.Join(s.root, tempName))
		dirs := []string{s.cfg.Dir, s.root}
		for _, h := range s.Holdings() {
			dirs = append(dirs, h.dir)
		}
		for i := 0; i < len(dirs) && err == nil; i++ {
			err = s.cfg.FS.SyncDir(dirs[i])
		}
	}
	if err != nil {
		return s.fail(err)
	}
	s.loaded.Store(true)
	return nil
}

func (s *Store) scan() (exists bool, err error) {
	names, err := s.cfg.FS.List(s.root)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, name := range names {
		if slot, ok := parseSlot(name); ok {
			err = errors.Join(err, s.holdingFor(slot).scan())
		}
	}
	return true, err
}

// Ready returns nil if the store is loaded and its disk has not failed.
func (s *Store) Ready() error {
	if s.cfg.Failed != nil {
		if err := s.cfg.Failed(); err != nil {
			return err
		}
	}
	if !s.loaded.Load() {
		return ashlar.E("shards", ashlar.NotReady, s.cfg.Dir, errors.New("the disk is being opened"))
	}
	return nil
}

// present returns nil if the absence of a file means that the disk lacks it, and not that the disk is absent.
func (s *Store) present() error {
	if s.cfg.Present == nil {
		return nil
	}
	return s.cfg.Present()
}

// Holdings returns the positions for which the disk has or had files, in the order of their sets.
func (s *Store) Holdings() []*Holding {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.holdings), func(a, b *Holding) int { return a.Slot.compare(b.Slot) })
}

// Holding returns the shards of a position, or nil if the disk never had any.
func (s *Store) Holding(set wire.ShardSetID, position uint8) *Holding {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.holdings[slotKey{set, position}]
}

func (s *Store) holdingFor(slot Slot) *Holding {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := slotKey{slot.Set, slot.Position}
	if s.holdings[key] == nil {
		s.holdings[key] = newHolding(s, slot)
	}
	return s.holdings[key]
}

// Query selects shards.
type Query struct {
	Match func(Slot) bool // nil matches all
	Group ashlar.PGID     // 0 matches all
	After wire.StripeID   // only later stripes match
	Limit int             // stripes
}

// List returns shards in the order of their stripes, and whether more may follow.
func (s *Store) List(q Query) (entries []wire.ShardEntry, more bool, err error) {
	if err := s.Ready(); err != nil {
		return nil, false, err
	}
	stripes := 0
	for _, dirs := range s.directories(q) {
		var batch []wire.ShardEntry
		for _, h := range dirs.holdings {
			listed, err := h.List(dirs.group)
			if err != nil {
				return nil, false, err
			}
			batch = append(batch, listed...)
		}
		slices.SortStableFunc(batch, func(a, b wire.ShardEntry) int { return a.Stripe.Compare(b.Stripe) })
		for i, e := range batch {
			if e.Stripe.Compare(q.After) <= 0 {
				continue
			}
			if i == 0 || e.Stripe.Compare(batch[i-1].Stripe) != 0 {
				if stripes++; stripes > q.Limit {
					return entries, true, nil
				}
			}
			entries = append(entries, e)
		}
	}
	return entries, false, nil
}

// groupDirs names the directories of one set and group. A disk rarely has several positions of a set.
type groupDirs struct {
	group    ashlar.PGID
	holdings []*Holding
}

// directories returns the directories that a query needs, in the order of their stripes.
func (s *Store) directories(q Query) (dirs []groupDirs) {
	all := slices.DeleteFunc(s.Holdings(), func(h *Holding) bool { return h.Set < q.After.Set || q.Match != nil && !q.Match(h.Slot) })
	for len(all) > 0 {
		set, n := all[0].Set, 0
		var groups []ashlar.PGID
		for ; n < len(all) && all[n].Set == set; n++ {
			groups = append(groups, all[n].groups(q.Group)...)
		}
		slices.Sort(groups)
		for _, g := range slices.Compact(groups) {
			if set > q.After.Set || g >= q.After.Group {
				dirs = append(dirs, groupDirs{g, all[:n]})
			}
		}
		all = all[n:]
	}
	return dirs
}

// Change applies an action to the disk's shards of some stripes, durably. now is the time in Unix seconds.
func (s *Store) Change(action wire.ShardAction, ids []wire.StripeID, now int64) error {
	if action < wire.ShardRetire || action > wire.ShardRemove {
		return ashlar.E("change shards", ashlar.Unsupported, s.cfg.Dir, errors.New("the action is unknown"))
	}
	if err := s.Ready(); err != nil {
		return err
	}
	ids = slices.SortedFunc(slices.Values(ids), wire.StripeID.Compare)
	for len(ids) > 0 {
		first, batch := ids[0], map[wire.StripeID]bool{}
		for ; len(ids) > 0 && ids[0].Set == first.Set && ids[0].Group == first.Group; ids = ids[1:] {
			batch[ids[0]] = true
		}
		for position := range uint8(wire.ShardsMax) {
			if h := s.Holding(first.Set, position); h != nil {
				if err := h.change(action, first.Group, batch, max(1, now)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// removeTempDir removes the directory of temporary files, if it is empty and the disk has no shards.
func (s *Store) removeTempDir() {
	if !slices.ContainsFunc(s.Holdings(), func(h *Holding) bool { return h.Totals().Stored }) {
		_ = s.cfg.FS.Remove(path.Join(s.root, tempName)) // Create makes it again
	}
}

// fail gives the disk up, and returns the error to report.
func (s *Store) fail(cause error) error {
	s.cfg.GiveUp(cause)
	return ashlar.E("shards", ashlar.IO, s.cfg.Dir, cause)
}

// synced handles the result of a sync. Any error fails the disk.
func (s *Store) synced(err error) error {
	if err != nil {
		return s.fail(err)
	}
	return nil
}

// wrote handles the result of any other change. A full disk does not fail, and neither does one on which
// someone else has removed a file.
func (s *Store) wrote(err error) error {
	switch {
	case err == nil:
		return nil
	case vfs.Judge(err) == vfs.Full:
		return ashlar.E("write shard", ashlar.NoSpace, s.cfg.Dir, err)
	case errors.Is(err, fs.ErrNotExist):
		return ashlar.E("write shard", ashlar.IO, s.cfg.Dir, err)
	}
	return s.fail(err)
}

// syncDir syncs a directory. It returns an error without failing the disk if the directory is gone.
func (s *Store) syncDir(dir string) error {
	err := s.cfg.FS.SyncDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s.wrote(err)
	}
	return s.synced(err)
}

// makeDir creates a directory below the disk's directory, and syncs the name of each level.
func (s *Store) makeDir(dir string) error {
	err := s.wrote(s.cfg.FS.MkdirAll(dir))
	for ; err == nil && len(dir) >= len(s.root); dir = path.Dir(dir) {
		err = s.syncDir(path.Dir(dir))
	}
	return err
}
