// Package follow keeps the records of NFS exports with their directories.
//
// A record names its directory by a path, and is bound to the inode that was found there. An export inside
// another export stays with that inode, because the outer rule would otherwise apply to it: a rename changes the
// path in the record. Any other export stays with its path, and is bound to whichever directory is there.
package follow

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// stepsMax is how many exports one commit changes. A step writes up to two records.
	stepsMax = wire.DocumentsMax / 2
	// roundsMax is enough commits to bind, move and split every export.
	roundsMax = 3 * (admin.ExportsMax/stepsMax + 1)
	// splitsBelow keeps users who rename directories from using up the cluster's exports.
	splitsBelow = admin.ExportsMax / 2
)

// Opener returns the volume that has a name.
type Opener func(ctx context.Context, volume string) (*file.FS, error)

// Exports updates the records of all exports. It leaves a record whose directory it cannot examine now.
func Exports(ctx context.Context, docs ashlar.DocumentStore, open Opener) error {
	f := &follower{open: open, volumes: map[string]*file.FS{}}
	for range roundsMax {
		err := admin.RelocateExports(ctx, docs, func(all []admin.Export) []admin.Export { return f.relocate(ctx, all) })
		if err != nil || f.steps == 0 {
			return err
		}
	}
	return nil
}

// ExportsOf is [Exports] in the session of a client.
func ExportsOf(ctx context.Context, c *client.Client) error {
	return Exports(ctx, c, func(ctx context.Context, volume string) (*file.FS, error) {
		return plumbing.OpenFS(ctx, c, volume, nil)
	})
}

type follower struct {
	open    Opener
	volumes map[string]*file.FS
	steps   int // the exports that the last call of relocate has changed
}

// step reports whether one more change fits into the commit.
func (f *follower) step() bool {
	f.steps++
	return f.steps <= stepsMax
}

func (f *follower) relocate(ctx context.Context, all []admin.Export) []admin.Export {
	f.steps = 0
	sources := map[string]bool{}
	for i := range all {
		sources[all[i].Source()] = true
	}
	moves, found := map[int]string{}, map[int]admin.ExportDirectory{}
	for i := range all {
		e := &all[i]
		at, err := f.directoryAt(ctx, e.Volume, e.Path)
		if err != nil || at.Inode == e.Directory.Inode {
			continue
		}
		switch now, err := f.pathOf(ctx, e); {
		case Gone(err), err == nil && now != "" && e.Directory.MovedFrom == "" && !isInner(sources, e.Volume, e.Path) && !isInner(sources, e.Volume, now):
			if at.Inode != 0 || err == nil { // a deleted directory may return from the trash
				found[i] = at
			}
		case err == nil && now != e.Path && storable(*e, now):
			moves[i] = now
		}
	}
	f.move(all, moves)
	f.bind(all, found)
	return f.split(ctx, all)
}

// move gives exports the paths of their directories. An export keeps its path if another export stays at the new one.
func (f *follower) move(all []admin.Export, moves map[int]string) {
	for _, i := range slices.Sorted(maps.Keys(moves)) {
		if len(moves) > stepsMax {
			delete(moves, i)
		}
	}
	for count := -1; count != len(moves); {
		count = len(moves)
		staying := map[string]bool{}
		for i := range all {
			if moves[i] == "" {
				staying[all[i].Source()] = true
			}
		}
		maps.DeleteFunc(moves, func(i int, to string) bool { return staying[all[i].Volume+":"+to] })
	}
	for i, to := range moves {
		switch e := &all[i]; e.Directory.MovedFrom {
		case "":
			e.Directory.MovedFrom = e.Path
		case to:
			e.Directory.MovedFrom = ""
		}
		all[i].Path = to
	}
	f.steps += len(moves)
}

// bind gives exports the directories at their paths, except those that other exports have followed there.
func (f *follower) bind(all []admin.Export, found map[int]admin.ExportDirectory) {
	followed := map[ashlar.Inode]bool{}
	for i := range all {
		if _, rebinds := found[i]; !rebinds {
			followed[all[i].Directory.Inode] = true
		}
	}
	for _, i := range slices.Sorted(maps.Keys(found)) {
		dir := found[i]
		if followed[dir.Inode] {
			dir = admin.ExportDirectory{}
		}
		if dir.MovedFrom = all[i].Directory.MovedFrom; dir != all[i].Directory && f.step() {
			all[i].Directory = dir
		}
	}
}

// split exports each new directory at a path from which an export has moved. The new export gets the same rules,
// and takes over the mount path.
func (f *follower) split(ctx context.Context, all []admin.Export) []admin.Export {
	for i := range all {
		moved, successor := all[i], all[i]
		successor.Path = moved.Directory.MovedFrom
		if successor.Path == "" || len(all) >= splitsBelow || slices.ContainsFunc(all, func(e admin.Export) bool { return e.Source() == successor.Source() }) {
			continue
		}
		dir, err := f.directoryAt(ctx, successor.Volume, successor.Path)
		if err != nil || dir.Inode == 0 || slices.ContainsFunc(all, func(e admin.Export) bool { return e.Directory.Inode == dir.Inode }) {
			continue
		}
		successor.Directory, moved.Directory.MovedFrom, moved.Mount = dir, "", "/"+moved.Volume+moved.Path
		for slices.ContainsFunc(all, func(e admin.Export) bool { return e.Mount == moved.Mount }) {
			moved.Mount += fmt.Sprint("-", uint32(moved.Directory.Inode))
		}
		if moved.Check() == nil && f.step() {
			all[i] = moved
			all = append(all, successor)
		}
	}
	return all
}

// isInner reports whether one of the exports with the given sources contains a directory.
func isInner(sources map[string]bool, volume, dir string) bool {
	for dir = path.Join("/", dir); dir != "/"; {
		if dir = path.Dir(dir); sources[volume+":"+dir] {
			return true
		}
	}
	return false
}

// storable reports whether the record of an export can have a path.
func storable(e admin.Export, dir string) bool {
	e.Path = dir
	return dir != "" && utf8.ValidString(dir) && e.Check() == nil
}

func (f *follower) volume(ctx context.Context, name string) (_ *file.FS, err error) {
	if f.volumes[name] == nil {
		f.volumes[name], err = f.open(ctx, name)
	}
	return f.volumes[name], err
}

// directoryAt returns the directory at a path. The result is zero if there is none, or none that can be renamed.
func (f *follower) directoryAt(ctx context.Context, volume, dir string) (admin.ExportDirectory, error) {
	fs, err := f.volume(ctx, volume)
	if err != nil {
		return admin.ExportDirectory{}, err
	}
	a, err := Lookup(ctx, fs, dir)
	if Gone(err) || err == nil && (a.Inode == fs.Root() || wire.InSnapshot(a.Inode)) {
		return admin.ExportDirectory{}, nil
	}
	return admin.ExportDirectory{Volume: fs.Volume().ID, Inode: a.Inode}, err
}

// pathOf returns the present path of the directory to which an export is bound. It is empty if it is too long.
func (f *follower) pathOf(ctx context.Context, e *admin.Export) (string, error) {
	fs, err := f.volume(ctx, e.Volume)
	if err != nil {
		return "", err
	}
	if !IsBound(e, fs) {
		return "", ashlar.NotExist
	}
	var found wire.FoundPath
	err = fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.FindPath{Inode: e.Directory.Inode}, &found)
	return found.Path, err
}

// IsBound reports whether an export is bound to a directory of the volume that now has the export's volume name.
func IsBound(e *admin.Export, fs *file.FS) bool {
	return e.Directory.Inode != 0 && e.Directory.Volume == fs.Volume().ID
}

// Lookup returns the directory at a path. It follows no symbolic link.
func Lookup(ctx context.Context, fs *file.FS, path string) (ashlar.Attr, error) {
	root := ashlar.Cred{Checked: true}
	a, err := fs.GetAttr(ctx, root, fs.Root())
	for name := range strings.SplitSeq(strings.Trim(path, "/"), "/") {
		if err == nil && name != "" {
			a, err = fs.Lookup(ctx, root, a.Inode, name)
		}
	}
	if err == nil && a.Type != ashlar.TypeDir {
		err = ashlar.E("export", ashlar.NotDir, path, errors.New("only directories can be exported"))
	}
	return a, err
}

// Gone reports whether an error says that there is no such directory.
func Gone(err error) bool {
	return errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.NotDir) || errors.Is(err, ashlar.Stale)
}
