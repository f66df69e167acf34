package usage

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// views has the function that lists the entries of each view.
var views = map[report.UsageView]func(*listing){
	report.UsageByDirectory: (*listing).byDirectory,
	report.UsageByOwner:     (*listing).byOwner,
	report.UsageByImage:     (*listing).byImage,
	report.UsageBySnapshot:  (*listing).bySnapshot,
	report.UsageByTrash:     (*listing).byTrash,
}

// roleKinds has the kind of entry for each role that the tree of directories counts.
var roleKinds = map[role]report.UsageKind{named: report.UsageDirectory, oldVersion: report.UsageVersions, upload: report.UsageUploads, open: report.UsageOpen}

// listing has all entries of a view, in any order.
type listing struct {
	*query
	c     *census
	rows  []row
	total figures
	other figures // the part of total that has no row
}

type row struct {
	report.UsageEntry
	subdir ashlar.Inode // whose name has yet to be read
}

// report answers the query from a census. The names of directories are the current ones.
func (q *query) report(tx meta.Tx, c *census) (*report.Usage, error) {
	c.mu.Lock()
	l := &listing{query: q, c: c}
	views[q.by](l)
	u := &report.Usage{
		By: q.by, State: c.state, Measured: c.measured, Total: l.total, Entries: []report.UsageEntry{},
		MissingGroups: c.missingGroups, Sampled: c.sampled, Condensed: c.dirs.condensed && q.by == report.UsageByDirectory && q.dir != 0,
	}
	c.mu.Unlock()

	slices.SortFunc(l.rows, largestFirst)
	for n, r := range l.rows {
		if n < q.limit && r.subdir != 0 {
			name, err := currentName(tx, q.dir, r.subdir)
			if err != nil {
				return nil, err
			}
			if r.Name = ashlar.Name(name); name == wire.SnapshotsDir && r.UsageFigures == (figures{Files: 1}) {
				continue // it has only snapshots
			}
		}
		if n >= q.limit || r.subdir != 0 && r.Name == "" {
			add(&l.other, r.UsageFigures)
		} else {
			u.Entries = append(u.Entries, r.UsageEntry)
		}
	}
	if l.other != (figures{}) {
		u.Entries = append(u.Entries, report.UsageEntry{Kind: report.UsageOther, UsageFigures: l.other})
	}
	return u, nil
}

func largestFirst(a, b row) int {
	if c := cmp.Or(cmp.Compare(b.Stored, a.Stored), cmp.Compare(b.Size, a.Size), cmp.Compare(b.Files, a.Files), cmp.Compare(a.subdir, b.subdir)); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
}

// currentName returns the name of a subdirectory, or "" if it has been removed or moved away.
func currentName(tx meta.Tx, parent, dir ashlar.Inode) (string, error) {
	i, err := loadInode(tx, dir)
	if i == nil || i.Attr.Nlink == 0 || i.Parent != parent {
		return "", err
	}
	var entry namespace.Listed
	_, err = key.Load(tx, key.Cookie(parent, i.Cookie), &entry)
	return entry.Name, err
}

func (l *listing) add(kind report.UsageKind, name string, f figures) {
	add(&l.total, f)
	l.rows = append(l.rows, row{UsageEntry: report.UsageEntry{Kind: kind, Name: ashlar.Name(name), UsageFigures: f}})
}

func (l *listing) addUnlessEmpty(kind report.UsageKind, name string, f figures) {
	if f != (figures{}) {
		l.add(kind, name, f)
	}
}

// addDeletable adds a snapshot or a trash.
func (l *listing) addDeletable(kind report.UsageKind, name string, f figures, frees uint64) {
	if l.add(kind, name, f); l.c.state == report.UsageComplete {
		l.rows[len(l.rows)-1].Frees = &frees
	}
}

// volumes returns the volumes that the query is about.
func (l *listing) volumes() iter.Seq[*volume] {
	return func(yield func(*volume) bool) {
		for id, v := range l.c.volumes {
			uses := l.c.pool.isAll() || l.whole(v) != figures{}
			if uses && (l.volume == 0 || l.volume == id) && !yield(v) {
				return
			}
		}
	}
}

// totals returns the figures of a volume's files and trash. Its counters stand in for an unfinished count.
func (l *listing) totals(v *volume) (files, trash figures) {
	switch {
	case l.c.state != report.UsageCounting || !l.c.pool.isAll():
		return v.files, v.trash
	case v.images: // its counters include the snapshots
		return v.files, v.countedTrash
	}
	return v.counted, v.countedTrash
}

// whole returns everything that a volume holds.
func (l *listing) whole(v *volume) figures {
	files, trash := l.totals(v)
	add(&files, trash)
	files.Stored += v.snapshotData
	return files
}

func (l *listing) overview() {
	for v := range l.volumes() {
		switch files, trash := l.totals(v); {
		case v.deleted:
			l.add(report.UsageDeletedVolume, v.name, l.whole(v))
		case v.images:
			l.addUnlessEmpty(report.UsageImages, v.name, files)
			l.addUnlessEmpty(report.UsageImageSnapshots, v.name, figures{Stored: v.snapshotData})
			l.addUnlessEmpty(report.UsageImageTrash, v.name, trash)
		default:
			l.add(report.UsageVolume, v.name, files)
			l.addUnlessEmpty(report.UsageSnapshots, v.name, figures{Stored: v.snapshotData})
			l.addUnlessEmpty(report.UsageTrash, v.name, trash)
		}
	}
	l.addUnlessEmpty(report.UsageErasing, "", l.whole(&l.c.erasing))
}

func (l *listing) byDirectory() {
	if l.dir == 0 {
		l.overview()
		return
	}
	t := &l.c.dirs
	at, ok := t.positions[place{dir: l.dir}]
	if !ok {
		return
	}
	totals := t.totals()
	for n, x := range t.nodes {
		if x.parent != at {
			continue
		}
		if l.add(roleKinds[x.role], "", totals[n]); x.role == named {
			l.rows[len(l.rows)-1].subdir = x.dir
		}
	}
	files := t.nodes[at].own
	if l.c.pool.isAll() { // the directory itself has been counted
		files = minus(files, figures{Files: 1})
	}
	l.addUnlessEmpty(report.UsageFiles, "", files)
	l.total = totals[at]
}

func (l *listing) byOwner() {
	users := map[uint32]figures{}
	for o, f := range l.c.owners {
		if l.volume == 0 || l.volume == o.volume {
			sum := users[o.uid]
			add(&sum, *f)
			users[o.uid] = sum
		}
	}
	for uid, f := range users {
		l.add(report.UsageOwner, fmt.Sprint(uid), f)
	}
	var all figures
	for v := range l.volumes() {
		if v.browsable() {
			add(&all, v.files)
		}
	}
	l.other, l.total = minus(all, l.total), all
}

func (l *listing) byImage() {
	for _, m := range l.c.images {
		l.add(report.UsageImage, m.name, figures{Files: 1, Size: m.size, Stored: m.stored})
		l.addUnlessEmpty(report.UsageSnapshots, m.name, figures{Stored: m.snapshotData})
	}
}

func (l *listing) bySnapshot() {
	var all figures
	list := func(s *snapshotUsage) {
		if s.name != "" {
			l.addDeletable(report.UsageSnapshot, s.name, figures{Size: s.size, Stored: s.frees}, s.frees)
		}
	}
	for v := range l.volumes() {
		if v.deleted {
			continue
		}
		all.Stored += v.snapshotData
		for _, s := range v.snapshots {
			list(s)
		}
	}
	if l.volume == 0 {
		for _, m := range l.c.images {
			for _, s := range m.snapshots {
				list(s)
			}
		}
	}
	l.addUnlessEmpty(report.UsageShared, "", minus(all, l.total))
}

func (l *listing) byTrash() {
	for v := range l.volumes() {
		switch _, trash := l.totals(v); {
		case v.deleted:
			l.addDeletable(report.UsageDeletedVolume, v.name, l.whole(v), l.whole(v).Stored)
		case trash == figures{}:
		case v.images:
			l.addDeletable(report.UsageImageTrash, v.name, trash, v.trashFrees)
		default:
			l.addDeletable(report.UsageTrash, v.name, trash, v.trashFrees)
		}
	}
}
