package client

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kinds of a [SnapshotChange].
const (
	ChangeAdded    = "added"
	ChangeRemoved  = "removed"
	ChangeModified = "modified" // the data, owner, mode, modification time or extended attributes
	ChangeRenamed  = "renamed"
)

// SnapshotChange is a difference between two states of a volume. Its paths are absolute.
type SnapshotChange struct {
	Change string `json:"change"`
	// Path is the path in the newer state, or in the older state for a removed file.
	Path      ashlar.Name `json:"path"`
	OldPath   ashlar.Name `json:"old_path,omitempty"` // of a renamed file
	Directory bool        `json:"directory"`
}

// changes returns the changes between two snapshots. A to of 0 is the live volume.
func (v *Volume) changes(from, to uint64) (all []wire.Change, _ error) {
	for m := (&wire.ListChanges{Volume: v.fs.Volume().ID, From: from, To: to}); ; {
		var page wire.ChangeList
		if err := v.c.do(v.ctx, m, &page); err != nil {
			return nil, err
		}
		if all, m.After = append(all, page.List...), page.Next; len(page.Next) == 0 {
			return all, nil
		}
	}
}

// forEach calls f for the indexes below n, several at a time.
func forEach(n int, f func(int) error) error {
	var g errgroup.Group
	g.SetLimit(snapshotsAtOnce)
	for k := range n {
		g.Go(func() error { return f(k) })
	}
	return g.Wait()
}

// DiffSnapshots returns the differences between a snapshot and a newer one, sorted by path. If to is
// nil, it compares the snapshot with the live volume. It leaves out /.snapshots, and the unchanged
// contents of a renamed directory. Its cost is proportional to the number of changes. It needs an
// administrator key.
func (v *Volume) DiffSnapshots(from VolumeSnapshot, to *VolumeSnapshot) ([]SnapshotChange, error) {
	if to != nil {
		return v.WithCred(ashlar.Cred{}).diff(from, *to)
	}
	now, err := v.CreateSnapshot(SnapshotOptions{Temporary: true})
	if err != nil {
		return nil, err
	}
	all, err := v.WithCred(ashlar.Cred{}).diff(from, now)
	return all, cmp.Or(err, v.DeleteSnapshot(now))
}

// diffSide is what only one of two snapshots has. All its inodes are numbers of the live volume.
type diffSide struct {
	v      *Volume // rooted in the snapshot
	names  map[ashlar.Inode][]wire.Location
	places map[ashlar.Inode]wire.Location
}

func (v *Volume) newDiffSide(s VolumeSnapshot) *diffSide {
	return &diffSide{v.InSnapshot(s), map[ashlar.Inode][]wire.Location{}, map[ashlar.Inode]wire.Location{}}
}

func (d *diffSide) attr(ino ashlar.Inode) (ashlar.Attr, error) {
	var e wire.Entry
	err := d.v.c.do(d.v.ctx, &wire.GetAttr{Inode: inodeIn(d.v.root, ino)}, &e)
	return e.Attr, err
}

func (d *diffSide) addName(ino, dir ashlar.Inode, name string) {
	if ino != 0 {
		d.names[ino] = append(d.names[ino], wire.Location{Parent: dir, Name: name})
	}
}

// locate finds the names of some inodes and of all directories above them.
func (d *diffSide) locate(inos []ashlar.Inode) error {
	for len(inos) > 0 {
		var m wire.LocateInodes
		var asked []ashlar.Inode
		for ; len(inos) > 0 && len(asked) < wire.LocateMax; inos = inos[1:] {
			if _, known := d.places[inos[0]]; !known && inodeIn(d.v.root, inos[0]) != d.v.root {
				d.places[inos[0]] = wire.Location{}
				asked, m.Inodes = append(asked, inos[0]), append(m.Inodes, inodeIn(d.v.root, inos[0]))
			}
		}
		var r wire.InodeLocations
		if err := d.v.c.do(d.v.ctx, &m, &r); err != nil {
			return err
		}
		for n, ino := range asked {
			if n >= len(r.List) || r.List[n].Parent == 0 {
				return ashlar.E("compare snapshots", ashlar.Stale, "", errors.New("a snapshot has been deleted"))
			}
			at := wire.Location{Parent: inodeIn(ino, r.List[n].Parent), Name: r.List[n].Name}
			d.places[ino], inos = at, append(inos, at.Parent)
		}
	}
	return nil
}

// path returns the path of a name in a located directory.
func (d *diffSide) path(at wire.Location) ashlar.Name {
	var names []string
	for ; at.Parent != 0; at = d.places[at.Parent] {
		names = append(names, at.Name)
	}
	slices.Reverse(names)
	return ashlar.Name("/" + path.Join(names...))
}

// inodeDiff is what diff reads about an inode that has changed.
type inodeDiff struct {
	directory, modified bool
	entries             []*wire.DirEntry // of a directory that only one snapshot has
}

func (v *Volume) diff(from, to VolumeSnapshot) ([]SnapshotChange, error) {
	changes, err := v.changes(from.ID, to.ID)
	if err != nil {
		return nil, err
	}
	old, now := v.newDiffSide(from), v.newDiffSide(to)
	inodes := map[ashlar.Inode]wire.Change{}
	for _, c := range changes {
		if c.Name == "" {
			inodes[c.Inode] = c
		} else {
			old.addName(c.Before, c.Inode, c.Name)
			now.addName(c.After, c.Inode, c.Name)
		}
	}
	list := slices.Collect(maps.Values(inodes))
	diffs := make([]inodeDiff, len(list))
	if err := forEach(len(list), func(n int) (err error) {
		diffs[n], err = compareInode(old, now, list[n])
		return err
	}); err != nil {
		return nil, err
	}
	var modified []ashlar.Inode
	directory := map[ashlar.Inode]bool{}
	for n, c := range list {
		directory[c.Inode] = diffs[n].directory
		if diffs[n].modified {
			modified = append(modified, c.Inode)
		}
		side := now
		if c.After == 0 {
			side = old
		}
		for _, e := range diffs[n].entries {
			side.addName(inodeIn(c.Inode, e.Inode), c.Inode, e.Name)
		}
	}
	if err := cmp.Or(old.locate(old.parents()), now.locate(append(now.parents(), modified...))); err != nil {
		return nil, err
	}
	all := pairNames(old, now, directory)
	for _, ino := range modified {
		all = append(all, SnapshotChange{Change: ChangeModified, Path: now.path(now.places[ino]), Directory: directory[ino]})
	}
	all = slices.DeleteFunc(all, func(c SnapshotChange) bool {
		return within(string(c.Path), "/"+SnapshotsDir) && (c.OldPath == "" || within(string(c.OldPath), "/"+SnapshotsDir))
	})
	// For one path, "removed" and "renamed" come before "modified" and "added".
	slices.SortFunc(all, func(a, b SnapshotChange) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(b.Change, a.Change))
	})
	return all, nil
}

// parents returns the directories of the names.
func (d *diffSide) parents() (dirs []ashlar.Inode) {
	for _, names := range d.names {
		for _, at := range names {
			dirs = append(dirs, at.Parent)
		}
	}
	return dirs
}

// pairNames lists the changed names. An inode that has lost one name and gained another was renamed.
func pairNames(old, now *diffSide, directory map[ashlar.Inode]bool) []SnapshotChange {
	all := []SnapshotChange{}
	for ino, names := range now.names {
		for _, at := range names {
			c := SnapshotChange{Change: ChangeAdded, Path: now.path(at), Directory: directory[ino]}
			if lost := old.names[ino]; len(lost) > 0 {
				c.Change, c.OldPath, old.names[ino] = ChangeRenamed, old.path(lost[0]), lost[1:]
			}
			all = append(all, c)
		}
	}
	for ino, names := range old.names {
		for _, at := range names {
			all = append(all, SnapshotChange{Change: ChangeRemoved, Path: old.path(at), Directory: directory[ino]})
		}
	}
	return all
}

// compareInode reads an inode that has changed.
func compareInode(old, now *diffSide, c wire.Change) (d inodeDiff, err error) {
	side := now
	if c.After == 0 {
		side = old
	}
	a, err := side.attr(c.Inode)
	if err != nil {
		return d, err
	}
	d.directory = a.Type == ashlar.TypeDir
	if c.Before == 0 || c.After == 0 {
		if d.directory {
			d.entries, err = side.v.entries(a.Inode)
		}
		return d, err
	}
	was, err := old.attr(c.Inode)
	if err != nil {
		return d, err
	}
	// The size and time of a directory change with its entries, which are listed themselves.
	d.modified = c.Data || a.Mode != was.Mode || a.UID != was.UID || a.GID != was.GID || !d.directory && (a.Size != was.Size || a.Mtime != was.Mtime)
	if d.modified {
		return d, nil
	}
	before, err := old.v.allXattrs(was.Inode)
	if err != nil {
		return d, err
	}
	after, err := now.v.allXattrs(a.Inode)
	d.modified = !maps.EqualFunc(before, after, bytes.Equal)
	return d, err
}

func (v *Volume) allXattrs(ino ashlar.Inode) (map[string][]byte, error) {
	names, err := v.fs.ListXattr(v.ctx, v.cred, ino)
	all := map[string][]byte{}
	for _, name := range names {
		if all[name], err = v.fs.GetXattr(v.ctx, v.cred, ino, name); err != nil {
			break
		}
	}
	return all, err
}

// SnapshotSpace estimates how many bytes the deletion of each snapshot alone would free. The list must
// be the result of [Volume.Snapshots]. An estimate is the size of the file versions that no other
// snapshot and no live file has. It is an upper bound, because versions of a file share their unchanged blocks.
func (v *Volume) SnapshotSpace(all []VolumeSnapshot) ([]uint64, error) {
	space := make([]uint64, len(all))
	var fresh map[ashlar.Inode]bool // files whose data the previous snapshot does not have
	for n, s := range all {
		var next uint64
		if n+1 < len(all) {
			next = all[n+1].ID
		}
		changes, err := v.changes(s.ID, next)
		if err != nil {
			return nil, err
		}
		var unique []ashlar.Inode
		nextFresh := map[ashlar.Inode]bool{}
		for _, c := range changes {
			if c.Name != "" {
				continue
			}
			nextFresh[c.Inode] = c.Data || c.Before == 0
			if (c.Data || c.After == 0) && (n == 0 || fresh[c.Inode]) {
				unique = append(unique, c.Inode)
			}
		}
		side, sizes := v.newDiffSide(s), make([]uint64, len(unique))
		if err := forEach(len(unique), func(k int) error {
			a, err := side.attr(unique[k])
			if a.Type == ashlar.TypeFile {
				sizes[k] = a.Size
			}
			return err
		}); err != nil {
			return nil, err
		}
		for _, size := range sizes {
			space[n] += size
		}
		fresh = nextFresh
	}
	return space, nil
}
