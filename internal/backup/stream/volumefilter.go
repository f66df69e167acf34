package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A stream with exclusions holds the changes between two filtered trees. An inode that moves to an
// excluded path is deleted, and an inode that leaves one is new. A directory that moves to a path
// where other patterns apply is deleted and created again, which revisits its entries.

// placementsMax limits the directories that a filteredTree remembers.
const placementsMax = 1 << 16

// placement says how the exclusions treat an inode in one snapshot.
type placement struct {
	included bool
	state    matchState // of an included directory
}

// filteredTree is a snapshot without its excluded paths. It is safe for concurrent use.
type filteredTree struct {
	fs         *file.FS
	snapshot   client.VolumeSnapshot
	exclusions *Exclusions
	clones     map[ashlar.Inode]bool // see scheduledClones
	keys       keyFilter

	mu          sync.Mutex
	directories map[ashlar.Inode]placement

	scan    sync.Once
	linked  map[ashlar.Inode]bool // the files with several names of which one is included
	scanErr error
}

// Exclude makes the stream omit paths, and the snapshots from before 0.10.0. x may be nil.
// Only a backup can hold such a stream. Call it once, before Header and Send.
func (s *VolumeSource) Exclude(x *Exclusions) {
	s.filters, s.exclusions = true, x
	s.header.From.ID, s.header.To.ID = x.SnapshotID(s.header.From.ID), x.SnapshotID(s.header.To.ID)
	s.withdrawBuckets(x)
}

// volumeFilter applies exclusions during one call of Send. nil excludes nothing.
type volumeFilter struct{ from, to *filteredTree }

func (s *VolumeSource) newFilter(ctx context.Context) (_ *volumeFilter, err error) {
	if !s.filters {
		return nil, nil
	}
	var trees [2]*filteredTree
	for n, snapshot := range []client.VolumeSnapshot{s.from, s.to} {
		trees[n] = &filteredTree{fs: s.fs, snapshot: snapshot, exclusions: cmp.Or(s.exclusions, &Exclusions{}), directories: map[ashlar.Inode]placement{}}
		trees[n].keys.buckets = [][]*savedBucket{s.fromBuckets.list, s.toBuckets.list}[n]
		if trees[n].clones, err = s.scheduledClones(ctx, snapshot); err != nil {
			return nil, err
		}
	}
	if s.exclusions == nil && len(trees[0].clones)+len(trees[1].clones) == 0 {
		return nil, nil
	}
	return &volumeFilter{trees[0], trees[1]}, nil
}

// excludes reports whether an entry is excluded. a is from a snapshot, and the entry is in that snapshot.
func (f *volumeFilter) excludes(ctx context.Context, dir ashlar.Inode, name string, a ashlar.Attr) (bool, error) {
	if f == nil {
		return false, nil
	}
	tree := f.from
	if a.Inode == in(f.to.snapshot, a.Inode) {
		tree = f.to
	}
	p, err := tree.entry(ctx, in(tree.snapshot, dir), name, a.Inode, a.Type == ashlar.TypeDir)
	return !p.included, err
}

// continues reports whether an inode that both snapshots have is the same inode in both filtered trees.
// a may be from either snapshot.
func (f *volumeFilter) continues(ctx context.Context, a ashlar.Attr) (bool, error) {
	if f == nil {
		return true, nil
	}
	before, err := f.from.inode(ctx, a)
	if err != nil || !before.included {
		return false, err
	}
	after, err := f.to.inode(ctx, a)
	return before == after, err
}

// includedBefore reports whether an inode of the older snapshot is in its filtered tree.
func (f *volumeFilter) includedBefore(ctx context.Context, a ashlar.Attr) (bool, error) {
	if f == nil {
		return true, nil
	}
	p, err := f.from.inode(ctx, a)
	return p.included, err
}

// listsChangesOf reports whether the changed names of a directory belong in the stream. Otherwise
// the directory is excluded, or the walk visits all its entries.
func (f *volumeFilter) listsChangesOf(ctx context.Context, dir ashlar.Inode) (bool, error) {
	return f.continues(ctx, ashlar.Attr{Inode: dir, Type: ashlar.TypeDir})
}

func (t *filteredTree) entry(ctx context.Context, dir ashlar.Inode, name string, ino ashlar.Inode, isDir bool) (p placement, err error) {
	parent, err := t.directory(ctx, dir)
	if err != nil {
		return p, err
	}
	if parent.included && !t.clones[ino] {
		state, excluded := t.exclusions.match(parent.state, name, isDir)
		p = placement{!excluded, state}
	}
	if isDir {
		t.mu.Lock()
		defer t.mu.Unlock()
		if len(t.directories) == placementsMax {
			clear(t.directories)
		}
		t.directories[ino] = p
	}
	return p, nil
}

func (t *filteredTree) directory(ctx context.Context, dir ashlar.Inode) (placement, error) {
	if dir == t.snapshot.Root {
		return placement{true, t.exclusions.root}, nil
	}
	t.mu.Lock()
	p, known := t.directories[dir]
	t.mu.Unlock()
	if known {
		return p, nil
	}
	return t.locate(ctx, dir, true)
}

// location returns one name of an inode, or the zero value.
func (t *filteredTree) location(ctx context.Context, ino ashlar.Inode) (wire.Location, error) {
	var found wire.InodeLocations
	if err := t.do(ctx, &wire.LocateInodes{Inodes: []ashlar.Inode{ino}}, &found); err != nil || len(found.List) != 1 {
		return wire.Location{}, err
	}
	return found.List[0], nil
}

// locate returns the placement of one of an inode's names. A file without a name is excluded only by its keys.
func (t *filteredTree) locate(ctx context.Context, ino ashlar.Inode, isDir bool) (placement, error) {
	at, err := t.location(ctx, ino)
	switch {
	case err != nil:
		return placement{}, err
	case at.Parent == 0 && !isDir:
		included, excluded, err := t.countKeys(ctx, ino)
		return placement{included: included > 0 || excluded == 0}, err
	case at.Parent == 0:
		return placement{}, ashlar.E("apply exclusions", ashlar.Stale, fmt.Sprint("inode ", ino&inodeMask),
			errors.New("its path is unknown, perhaps because the snapshot was deleted; if this repeats, take a full backup"))
	}
	return t.entry(ctx, in(t.snapshot, at.Parent), at.Name, ino, isDir)
}

// inode returns the placement of an inode that the snapshot has. A file is included if any of its names or keys is.
// The masters report only one name, so an excluded name of a hard link costs one scan of the included directories.
func (t *filteredTree) inode(ctx context.Context, a ashlar.Attr) (placement, error) {
	ino := in(t.snapshot, a.Inode)
	if a.Type == ashlar.TypeDir {
		return t.directory(ctx, ino)
	}
	p, err := t.locate(ctx, ino, false)
	if err != nil || p.included {
		return p, err
	}
	if a.Inode != ino {
		if a, err = t.fs.GetAttr(ctx, superuser, ino); err != nil {
			return p, err
		}
	}
	if a.Nlink <= 1 {
		return p, nil
	}
	if included, _, err := t.countKeys(ctx, ino); err != nil || included > 0 {
		return placement{included: true}, err
	}
	t.scan.Do(func() {
		t.linked = map[ashlar.Inode]bool{}
		t.scanErr = t.findLinked(ctx, t.snapshot.Root, t.exclusions.root)
	})
	return placement{included: t.linked[ino]}, t.scanErr
}

func (t *filteredTree) findLinked(ctx context.Context, dir ashlar.Inode, state matchState) error {
	return eachEntry(ctx, t.fs, dir, func(e *wire.DirEntry) error {
		isDir := e.Attr.Type == ashlar.TypeDir
		switch next, excluded := t.exclusions.match(state, e.Name, isDir); {
		case excluded || t.clones[e.Attr.Inode]:
		case isDir:
			return t.findLinked(ctx, e.Attr.Inode, next)
		case e.Attr.Nlink > 1:
			t.linked[e.Attr.Inode] = true
		}
		return nil
	})
}
