package stream

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// RestoreOptions holds the options of a restore into a directory.
type RestoreOptions struct {
	// Resume continues an interrupted restore of the same backup, if the target has one. It replaces no data that
	// the backup lacks. The restore of a single file or an image always resumes.
	Resume bool
	// CheckpointEvery is the time between two points from which a restore can resume. 0 selects the default.
	CheckpointEvery time.Duration
	// Pools has the pools to assign to restored directories before their files are created, by the path
	// from the target directory. Unless it is nil, it replaces [Header.Pools]. It applies only to a volume.
	Pools map[string]string
	// RecordLost, unless nil, gets the lost files once all others are durable. Until it has succeeded, the
	// restore can be resumed. It applies only to a volume.
	RecordLost func([]LostEntry) error

	assigner *poolAssigner // set by RestoreVolume
	created  *creations    // the same
	fileName string        // that the only file of a stream gets, unless it keeps its name
}

// Restored is the result of a restore. A restore continues past the files that it cannot restore. It then
// returns them in Lost, together with an error. After any other error Lost is empty.
type Restored struct {
	Lost []LostFile `json:"lost,omitempty"` // sorted by path
	// Warnings count the attributes that the user or the file system could not set.
	Warnings []string `json:"warnings,omitempty"`
}

// LostFile is a file or directory whose data is damaged, which the target cannot store, or which another program has changed.
type LostFile struct {
	Path    ashlar.Name `json:"path"` // from the target directory, or the name of an image
	Problem string      `json:"problem"`
	// Salvaged, unless empty, is the file or image with the intact data. It has zeros in place of the rest.
	Salvaged ashlar.Name `json:"salvaged,omitempty"`
}

// failure returns an error if files are lost.
func (r *Restored) failure(target string) error {
	if len(r.Lost) == 0 {
		return nil
	}
	slices.SortFunc(r.Lost, func(a, b LostFile) int { return cmp.Compare(a.Path, b.Path) })
	return cmderr.Hintf(ashlar.E("restore", ashlar.IO, target, fmt.Errorf("lost files: %d; all others were restored", len(r.Lost))),
		"restore each lost file with --path: from an earlier backup or another copy of the store, or into a target that can hold it")
}

var errOtherType = errors.New("the target has another type of file with this name; move it away")

func checkFullVolume(h Header) error {
	if h.Image || !h.Full() {
		return ashlar.E("restore", ashlar.Invalid, h.Name, errors.New("only a full stream of a volume can be restored into a directory"))
	}
	return nil
}

// placeFile returns the directory and the name that the only file of a stream gets. As with cp, an existing directory
// receives the file, and any other target becomes the file. It returns "" if the restore must create the target
// as a directory, which a final slash requests.
func placeFile(h Header, target string, stat, lstat func(string) (fs.FileInfo, error)) (dir, name string, err error) {
	if h.File == "" {
		return "", "", nil
	}
	dir, name = path.Split(target)
	if info, err := stat(target); err == nil && info.IsDir() {
		dir, name = target, h.File
	} else if name == "" || name == "." || name == ".." {
		return "", "", nil
	}
	if _, err := lstat(path.Join(dir, name)); err == nil {
		return "", "", errFileExists(path.Join(dir, name))
	}
	return cmp.Or(dir, "."), name, nil
}

// IsUnfinished reports whether an entry of a directory marks it as the target of a restore that can be resumed.
func IsUnfinished(entry string) bool {
	rest, ok := strings.CutPrefix(entry, journalPrefix)
	return ok && strings.Count(rest, ".") == 1
}

// restoreTree restores a stream into an empty directory. target is the directory's name for messages.
func restoreTree(ctx context.Context, src Source, dir node, target string, o RestoreOptions) (result Restored, err error) {
	j, err := openJournal(ctx, src.Header(), dir, target, o)
	if err != nil {
		return result, err
	}
	if j.resumed {
		o.created.keep()
	}
	root, err := dir.open(ctx, &Record{Type: ashlar.TypeDir, Name: "."})
	if err != nil {
		return result, errors.Join(err, j.close(ctx))
	}
	attributes, err := build(ctx, src, root, j, o)
	if n, inVolume := root.(*volumeNode); err == nil && inVolume && o.RecordLost != nil {
		err = locateLost(ctx, n, j.lost, o.RecordLost)
	}
	switch err = cmp.Or(err, j.close(ctx)); {
	case err != nil && j.resumable() && o.Resume:
		err = cmderr.Hintf(err, "%s is incomplete; to continue, remove the cause and repeat the restore", target)
	case err != nil && j.resumable():
		err = cmderr.Hintf(err, "%s is incomplete; to continue, run the command again with --resume", target)
	case err != nil:
		err = cmderr.Hintf(err, "%s is incomplete; delete its contents before you try again", target)
	case j.resumable():
		err = root.remove(ctx, j.name, false)
	}
	if err == nil && attributes != nil {
		err = describe("", root.setAttributes(ctx, attributes))
	}
	if err == nil {
		err = root.sync(ctx)
	}
	if err = errors.Join(err, root.close(ctx)); err != nil {
		return result, err
	}
	result.Lost = j.lost
	return result, result.failure(target)
}

// withoutRoot is a stream that leaves the attributes of its target directory unchanged.
type withoutRoot struct{ Source }

func (s withoutRoot) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	root := s.Header().Root
	return s.Source.Send(ctx, start, func(r *Record) error {
		if r.Inode == root {
			return nil
		}
		return emit(r)
	})
}

// restoreFile adds the only file of a stream to a directory. It builds the file in a private subdirectory,
// because other users may be able to change dir, and must not take an incomplete file for the original.
func restoreFile(ctx context.Context, src Source, dir node, target string, o RestoreOptions) (result Restored, err error) {
	h := src.Header()
	r := &Record{Kind: Create, Type: ashlar.TypeDir, Name: journalPrefix + cmp.Or(h.Numbering, rand.Text())}
	private, err := dir.create(ctx, r)
	reused := isExisting(err)
	if reused {
		private, err = dir.open(ctx, r)
	}
	if err != nil {
		return result, describe(h.File, err)
	}
	defer func() { err = errors.Join(err, private.close(ctx)) }()
	if reused { // its owner could replace the file while it is built
		if err := private.checkOwner(ctx); err != nil {
			return result, fmt.Errorf("cannot use %s: %w", path.Join(target, r.Name), err)
		}
	}
	o.Resume = true
	result, err = restoreTree(ctx, withoutRoot{src}, private, path.Join(target, r.Name), o)
	built := err == nil || len(result.Lost) > 0
	if !built && h.Numbering != "" {
		return result, cmderr.Hintf(err, "repeat the restore to resume it, or delete %s", path.Join(target, r.Name))
	}
	if built {
		err = moveEntries(ctx, private, dir, target, map[string]string{h.File: o.fileName})
	}
	if cleanup := errors.Join(removeDirectory(ctx, dir, r.Name, private), dir.sync(ctx)); err != nil || cleanup != nil {
		return Restored{}, cmderr.Hintf(errors.Join(err, cleanup), "correct the problem, and run the command again")
	}
	return result, result.failure(target)
}

// moveEntries moves all entries of a directory. Those in newNames get another name.
func moveEntries(ctx context.Context, from, to node, target string, newNames map[string]string) error {
	names, err := from.names(ctx)
	for i := 0; i < len(names) && err == nil; i++ {
		name := cmp.Or(newNames[names[i]], names[i])
		if err = from.rename(ctx, names[i], to, name); isExisting(err) {
			return errFileExists(path.Join(target, name))
		}
	}
	return err
}

// removeDirectory deletes the private directory of [restoreFile].
func removeDirectory(ctx context.Context, parent node, name string, dir node) error {
	names, err := dir.names(ctx)
	for _, entry := range names {
		err = errors.Join(err, dir.remove(ctx, entry, false))
	}
	return errors.Join(err, parent.remove(ctx, name, true))
}

func errFileExists(name string) error {
	return ashlar.E("restore", ashlar.Exist, name, errors.New("the file exists; rename it, or choose another target"))
}
