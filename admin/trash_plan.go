package admin

import (
	"cmp"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A recursive deletion reaches the masters as single removals. This file finds the removals that belong
// to the deletion of a tree, so that a restore leaves earlier ones in the trash. It changes nothing: a
// wrong choice can be corrected with a second restore. docs/internals/protocol/trash.md has the rules.

const (
	// pauseMin is the longest pause that never ends a deletion. A burst of n removals bridges n such pauses.
	pauseMin = 500 * time.Millisecond
	// pauseMax is the longest pause in a deletion, and pauseMaxOfProcess the longest if one process does it.
	pauseMax          = time.Minute
	pauseMaxOfProcess = time.Hour
	// paceFactor is how many times slower than usual a step of a deletion may be.
	paceFactor = 5
	// creationPause is the pause that the creation of a file between two removals counts as.
	creationPause = 10 * time.Second
)

// restorePlan divides the entries that a filter has selected. Both lists have the newest entry first.
type restorePlan struct {
	restore, earlier []*wire.Removal
	// outdated has the entries of restore whose path belongs to a newer file. They return only as S3
	// versions, or if the path is free.
	outdated map[uint64]bool
}

// planRestore plans the restore of entries, which are in order of descending ID. named reports whether the
// user has given an entry's own path. If top is not nil, the entries are the tree of top, which is restored
// first. With all, no entry is left out.
func planRestore(entries []*wire.Removal, named func(*wire.Removal) bool, top *wire.Removal, all bool) restorePlan {
	var chosen map[*wire.Removal]bool
	if !all {
		chosen = lastDeletions(candidates(entries, named, top), named)
	}
	p := restorePlan{outdated: map[uint64]bool{}}
	if top != nil {
		p.restore = append(p.restore, top)
	}
	paths := map[string]bool{}
	for _, e := range entries {
		switch {
		case e == top:
		case all || chosen[e]:
			p.restore, p.outdated[e.ID] = append(p.restore, e), e.Replaced || paths[e.Path]
			paths[e.Path] = true
		default:
			p.earlier = append(p.earlier, e)
		}
	}
	return p
}

// toMark returns the earlier entries that need the mark of [wire.LeaveInTrash]. The mark of a directory
// covers its tree, so that the tree can still be restored by its own path.
func (p restorePlan) toMark() []*wire.Removal {
	left := map[ashlar.Inode]bool{}
	for _, e := range p.earlier {
		left[e.Inode] = true
	}
	return slices.DeleteFunc(slices.Clone(p.earlier), func(e *wire.Removal) bool { return e.Left || left[e.Parent] })
}

// candidates returns the entries except those that a restore has left, and those that their own program has removed.
func candidates(entries []*wire.Removal, named func(*wire.Removal) bool, top *wire.Removal) []*wire.Removal {
	children, excluded := childrenOf(entries), map[*wire.Removal]bool{}
	for _, e := range entries {
		if e != top && !excluded[e] && (e.Left || !named(e) && isRemovedByOwner(e)) {
			for _, below := range treeOf(e, children) {
				excluded[below] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(entries), func(e *wire.Removal) bool { return excluded[e] })
}

// lastDeletions returns the last deletion of each deleted tree, and the entries of other directories except temporary files.
func lastDeletions(entries []*wire.Removal, named func(*wire.Removal) bool) map[*wire.Removal]bool {
	children, listed := childrenOf(entries), map[ashlar.Inode]bool{}
	for _, e := range entries {
		listed[e.Inode] = true
	}
	var roots, remains []*wire.Removal // remains are the trees in directories that were deleted, but are not listed
	for _, e := range entries {
		switch {
		case listed[e.Parent]:
		case e.ParentDeleted && !named(e):
			remains = append(remains, treeOf(e, children)...)
		default:
			roots = append(roots, e)
		}
	}
	chosen := map[*wire.Removal]bool{}
	choose := func(list []*wire.Removal) {
		for _, e := range list {
			chosen[e] = true
		}
	}
	choose(newTimeline(remains, nil).lastDeletion())
	for _, e := range roots {
		if chosen[e] = true; len(children[e.Inode]) > 0 {
			choose(newTimeline(treeOf(e, children), e).lastDeletion())
		}
	}
	temporary := slices.DeleteFunc(newTimeline(roots, nil).temporaryFiles(), named)
	onlyChoice := len(temporary) == len(chosen)
	for _, e := range temporary {
		chosen[e] = onlyChoice && !hasTemporaryName(e)
	}
	dropOlderDirectories(entries, children, chosen)
	return chosen
}

// dropOlderDirectories takes a tree out of chosen if a newer directory with its path is chosen, or has been restored in part.
func dropOlderDirectories(entries []*wire.Removal, children map[ashlar.Inode][]*wire.Removal, chosen map[*wire.Removal]bool) {
	newest := map[string]ashlar.Inode{}
	for _, e := range entries {
		if !chosen[e] {
			continue
		}
		if e.Type == ashlar.TypeDir {
			if newest[e.Path] = cmp.Or(newest[e.Path], e.Inode); newest[e.Path] != e.Inode {
				for _, below := range treeOf(e, children) {
					delete(chosen, below)
				}
				continue
			}
		}
		if dir := path.Dir(e.Path); e.ParentDeleted {
			newest[dir] = cmp.Or(newest[dir], e.Parent)
		}
	}
}

func childrenOf(entries []*wire.Removal) map[ashlar.Inode][]*wire.Removal {
	children := map[ashlar.Inode][]*wire.Removal{}
	for _, e := range entries {
		children[e.Parent] = append(children[e.Parent], e)
	}
	return children
}

// treeOf returns an entry, followed by the entries that were below that very directory.
func treeOf(top *wire.Removal, children map[ashlar.Inode][]*wire.Removal) []*wire.Removal {
	tree := []*wire.Removal{top}
	for n := 0; n < len(tree); n++ {
		tree = append(tree, children[tree[n].Inode]...)
	}
	return tree
}

// deleter is who has removed a name. The process is 0 for NFS and S3, whose clients can change gateways.
type deleter struct{ user, process uint32 }

func deleterOf(e *wire.Removal) deleter { return deleter{e.DeletedBy, e.Deleter} }

// timeline is the history of some directories.
type timeline struct {
	removals  []*wire.Removal // newest first, without replaced files
	creations []int64         // ascending times at which a name got a new file
}

// newTimeline returns the history that entries show. It ends with last, unless that is nil.
func newTimeline(entries []*wire.Removal, last *wire.Removal) timeline {
	var t timeline
	for _, e := range entries {
		if t.creations = append(t.creations, e.Created); e == last {
			continue
		}
		if e.Replaced {
			t.creations = append(t.creations, e.Removed)
		} else {
			t.removals = append(t.removals, e)
		}
	}
	slices.Sort(t.creations)
	slices.SortFunc(t.removals, func(a, b *wire.Removal) int {
		return cmp.Or(cmp.Compare(b.Removed, a.Removed), cmp.Compare(b.ID, a.ID))
	})
	if last != nil {
		t.removals = slices.Insert(t.removals, 0, last)
	}
	return t
}

// after returns the time from removal n to the next newer one, and reports whether a file was created meanwhile.
func (t timeline) after(n int) (pause time.Duration, created bool) {
	from, to := t.removals[n], t.removals[n-1]
	k, _ := slices.BinarySearch(t.creations, from.Removed+1)
	// Removed can come from two clocks, and Deleted includes buffering. A real pause shows in both.
	pause = time.Duration(min(to.Removed-from.Removed, to.Deleted-from.Deleted+int64(pauseMin/2)))
	return pause, k < len(t.creations) && t.creations[k] <= to.Removed
}

// follows reports whether the next newer removal came within a pause after removal n, with no creation in between.
func (t timeline) follows(n int, within time.Duration) bool {
	pause, created := t.after(n)
	return pause <= within && !created
}

// lastDeletion returns the removals that belong to the same deletion as the newest one.
func (t timeline) lastDeletion() []*wire.Removal {
	var files []*wire.Removal             // of the deletion so far
	siblings := map[ashlar.Inode]uint64{} // that each directory had before the deletion so far
	for n, e := range t.removals {
		// If the next removal in the directory has left the trash, the length of the pause is not known.
		if n > 0 && !t.continues(n, files, e.Siblings > siblings[e.Parent]) {
			return t.byLastDeleter(n)
		}
		if siblings[e.Parent] = e.Siblings + 1; e.Type != ashlar.TypeDir {
			files = append(files, e)
		}
	}
	return t.byLastDeleter(len(t.removals))
}

// continues reports whether removal n belongs to the deletion of the newer ones, of which files are not directories.
func (t timeline) continues(n int, files []*wire.Removal, pauseUnknown bool) bool {
	pause, created := t.after(n)
	limit := pauseMax
	if by := deleterOf(t.removals[n]); by.process != 0 && by == deleterOf(t.removals[n-1]) {
		limit = pauseMaxOfProcess
	}
	switch {
	case created:
		pause = max(pause, creationPause)
	case pauseUnknown || pause <= min(limit, paceFactor*t.pace(n, files)):
		return true
	}
	bridged := pauseMin
	for n++; bridged < min(pause, limit) && n < len(t.removals) && t.follows(n, max(pauseMin, pause/paceFactor)); n++ {
		bridged += pauseMin
	}
	return pause <= min(bridged, limit)
}

// pace returns the mean time between the removals of files. If there are too few, it is the time between
// removal n and the previous removal of a file.
func (t timeline) pace(n int, files []*wire.Removal) time.Duration {
	if len(files) > 1 {
		return time.Duration(files[0].Removed-files[len(files)-1].Removed) / time.Duration(len(files)-1)
	}
	for _, e := range t.removals[n+1 : min(len(t.removals), n+ashlar.PathMax/2)] { // a path has fewer directories
		if e.Type != ashlar.TypeDir {
			return time.Duration(t.removals[n].Removed - e.Removed)
		}
	}
	return 0
}

// byLastDeleter returns the newest count removals, except those of others that precede the work of the last deleter.
// They stay if they removed more files and lead straight into it, as in `rm -r d/*; rm -r d`. If the last
// deleter has removed only directories, as rmdir does, they stay in any case.
func (t timeline) byLastDeleter(count int) []*wire.Removal {
	removals, start, active := t.removals[:count], 0, map[deleter]bool{}
	for n, e := range removals {
		if deleterOf(e) == deleterOf(removals[0]) {
			start = n + 1
		}
	}
	for _, e := range removals[:start] {
		active[deleterOf(e)] = true
	}
	for start < count && active[deleterOf(removals[start])] {
		start++
	}
	own, burst := countFiles(removals[:start]), start
	for burst < count && t.follows(burst, pauseMin) {
		burst++
	}
	switch {
	case own == 0 || start == 1:
		return removals
	case countFiles(removals[start:burst]) > own:
		return removals[:burst]
	}
	return removals[:start]
}

func countFiles(removals []*wire.Removal) (files int) {
	for _, e := range removals {
		if e.Type != ashlar.TypeDir {
			files++
		}
	}
	return files
}
