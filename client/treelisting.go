package client

import (
	"errors"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is used only while the cluster cannot take volume snapshots, during an upgrade.
//
// A walk of a tree misses a file that moves from an unvisited directory into a visited one.
// So a snapshot first lists the whole tree with a double collect: it sweeps over the directories
// and lists again those whose version has changed, until one sweep finds no change. All listings
// then show the moment when that sweep began.
//
// A busy tree never has such a sweep. Its directories are held (file.Hold), which delays changes
// until the listing is complete.

const (
	// listTries is how often a changing tree is held before the listing fails.
	listTries = 10
	// holdFirst and holdLongest bound the time for which one try delays changes. It doubles with each try.
	holdFirst   = 250 * time.Millisecond
	holdLongest = 4 * time.Second
)

var errTreeKeepsChanging = ashlar.E("list", ashlar.Busy, "",
	errors.New("the directory tree changes too fast to be listed completely; try again, or snapshot its subdirectories separately"))

// treeListing is the names of a tree, by directory.
type treeListing struct {
	v       *Volume
	root    ashlar.Inode
	name    string       // of the root, for errors
	skip    ashlar.Inode // a directory that is left out, or 0
	holdMax int          // directories
	dirs    map[ashlar.Inode]*dirListing
}

// dirListing is the names in a directory. They are exact if the directory still has the version in attr.
type dirListing struct {
	attr    ashlar.Attr // zero until it is listed, and once it is removed
	entries []listedName
	busy    bool // it has changed since it was first listed
	held    bool // in the present try
}

type listedName struct {
	name  string
	inode ashlar.Inode
	isDir bool
}

// visit is a directory in a sweep.
type visit struct {
	*dirListing
	inode ashlar.Inode
	name  string
}

// listTree returns a listing that has every file and directory that is in the tree throughout the call.
func (v *Volume) listTree(root ashlar.Inode, name string, skip ashlar.Inode) (*treeListing, error) {
	l := &treeListing{v: v, root: root, name: name, skip: skip, holdMax: file.HoldMax}
	return l, l.complete()
}

func (l *treeListing) complete() error {
	if _, err := l.sweep(l.update); err != nil {
		return err
	}
	for try := range listTries {
		if changed, err := l.sweep(l.update); err != nil || !changed {
			return err
		}
		if done, err := l.completeHeld(min(holdFirst<<try, holdLongest)); err != nil || done {
			return err
		}
	}
	return pathError("snapshot", l.name, errTreeKeepsChanging)
}

// completeHeld tries to complete the listing while directories are held. Of a tree with too many
// directories it holds the busy ones, and checks the others afterwards.
func (l *treeListing) completeHeld(longest time.Duration) (done bool, err error) {
	all, n := len(l.dirs) <= l.holdMax, 0
	for _, d := range l.dirs {
		if d.held = all || d.busy && n < l.holdMax; d.held {
			n++
		}
	}
	hold := l.v.fs.Hold(longest)
	defer hold.Release()
	for changed := true; changed; {
		if hold.Released() {
			return false, nil
		}
		changed, err = l.sweep(func(d visit) (bool, error) {
			if d.held = d.held || d.attr.Inode == 0; !d.held {
				return false, nil
			}
			version, err := hold.Add(l.v.ctx, d.inode)
			return l.updateTo(d, version, err)
		})
		if err != nil {
			return false, err
		}
	}
	hold.Release()
	unsure, err := l.sweep(l.extend)
	return !unsure, err
}

// sweep calls check for every directory of the tree, parents first, and forgets the directories
// that have left the tree. It tells whether any call returned true.
func (l *treeListing) sweep(check func(visit) (bool, error)) (bool, error) {
	var found atomic.Bool
	reached := make(map[ashlar.Inode]*dirListing, len(l.dirs))
	var next []visit
	reach := func(ino ashlar.Inode, name string) {
		if reached[ino] != nil { // it has moved, and one of its parents is out of date
			found.Store(true)
			return
		}
		d := l.dirs[ino]
		if d == nil {
			d = &dirListing{busy: l.dirs != nil}
		}
		reached[ino], next = d, append(next, visit{d, ino, name})
	}
	for reach(l.root, l.name); len(next) > 0; {
		level := next
		next = nil
		var g errgroup.Group
		g.SetLimit(snapshotsAtOnce)
		for _, d := range level {
			g.Go(func() error {
				yes, err := check(d)
				if yes {
					found.Store(true)
				}
				return pathError("snapshot", d.name, err)
			})
		}
		if err := g.Wait(); err != nil {
			return false, err
		}
		for _, d := range level {
			for _, e := range d.entries {
				if e.isDir {
					reach(e.inode, path.Join(d.name, e.name))
				}
			}
		}
	}
	l.dirs = reached
	return found.Load(), nil
}

// update lists a directory that is new or has changed, and tells whether it did.
func (l *treeListing) update(d visit) (changed bool, err error) {
	if d.attr.Inode == 0 {
		return true, l.list(d)
	}
	version, err := l.v.fs.Version(l.v.ctx, d.inode)
	return l.updateTo(d, version, err)
}

// updateTo is update with the result of asking for the directory's version.
func (l *treeListing) updateTo(d visit, version uint64, err error) (changed bool, _ error) {
	if err != nil && !isGone(err) {
		return false, err
	}
	if err == nil && d.attr.Inode != 0 && version == d.attr.Version {
		return false, nil
	}
	d.busy = true
	return true, l.list(d)
}

// extend adds the new files to the listing of a directory that was not held. It tells whether
// the listing may still lack a name that the directory had while the others were held.
func (l *treeListing) extend(d visit) (unsure bool, err error) {
	if d.held {
		return false, nil
	}
	old := *d.dirListing
	if changed, err := l.update(d); err != nil || !changed {
		return false, err
	}
	version, err := l.v.fs.Version(l.v.ctx, d.inode)
	if err != nil || old.attr.Inode == 0 || version != d.attr.Version {
		return true, unlessGone(err)
	}
	// Each added or removed name raises the version. If these explain the whole rise, no name was missed.
	came, went := missingIn(old.entries, d.entries), missingIn(d.entries, old.entries)
	names := map[string]bool{}
	for _, e := range slices.Concat(came, went) {
		if e.isDir || names[e.name] { // its files are unknown, or it has replaced another
			return true, nil
		}
		names[e.name] = true
	}
	if uint64(len(names)) != version-old.attr.Version {
		return true, nil
	}
	d.entries = append(d.entries, went...)
	d.attr.Version = old.attr.Version // the listing is no longer exact: another try lists it again
	return false, nil
}

// missingIn returns the entries of b that a does not have.
func missingIn(a, b []listedName) []listedName {
	has := make(map[listedName]bool, len(a))
	for _, e := range a {
		has[e] = true
	}
	return slices.DeleteFunc(slices.Clone(b), func(e listedName) bool { return has[e] })
}

// list reads a directory. A removed directory is empty. Its parent has changed, so a later
// sweep does not reach it.
func (l *treeListing) list(d visit) error {
	v := l.v
	d.attr, d.entries = ashlar.Attr{}, nil
	a, err := v.fs.Lookup(v.ctx, v.cred, d.inode, ".") // checks that the caller may search it
	var entries []listedName
	for m, more := (&wire.Readdir{Inode: d.inode, Limit: readdirBatch}), true; more && err == nil; {
		var r wire.ReaddirReply
		err = v.fs.Do(v.ctx, v.cred, m, &r) // never from the cache, which may be older than a
		for k := range r.Entries {
			e := &r.Entries[k]
			if m.Cookie = e.Cookie; e.Inode != l.skip {
				entries = append(entries, listedName{e.Name, e.Inode, e.Type == ashlar.TypeDir})
			}
		}
		more = !r.EOF
	}
	switch {
	case err == nil:
		d.attr, d.entries = a, entries
	case d.inode != l.root:
		return unlessGone(err)
	}
	return err
}

func unlessGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}
