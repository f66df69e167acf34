package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// LostEntry is a [LostFile] of a restore into the root of a volume. It names its directory by the inode,
// because users may later put their own directory or a symbolic link at that path.
type LostEntry struct {
	Path     []byte       `json:"path"`
	Dir      ashlar.Inode `json:"dir"`
	Salvaged []byte       `json:"salvaged,omitempty"` // a name in Dir
}

// locateLost passes the entries of lost files to record, sorted by path.
func locateLost(ctx context.Context, root *volumeNode, lost []LostFile, record func([]LostEntry) error) (err error) {
	entries, dirs := make([]LostEntry, len(lost)), map[string]ashlar.Inode{"/": root.inode}
	for i, f := range lost {
		dir := path.Dir(string(f.Path))
		if dirs[dir] == 0 {
			if dirs[dir], err = root.resolve(ctx, dir[1:]); err != nil {
				return describe(dir[1:], err)
			}
		}
		_, salvaged := path.Split(string(f.Salvaged))
		entries[i] = LostEntry{[]byte(f.Path), dirs[dir], []byte(salvaged)}
	}
	slices.SortFunc(entries, func(a, b LostEntry) int { return bytes.Compare(a.Path, b.Path) })
	return record(entries)
}

// RestoreLost adds lost files to a volume that may be in use. src must have only these files and their
// directories. It overwrites nothing, and returns the paths that are now complete, and the files that are still lost.
func RestoreLost(ctx context.Context, c *client.Client, src Source, volume string, entries []LostEntry) (complete map[string]bool, lost []LostFile, err error) {
	files, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return nil, nil, err
	}
	r := &lostRestore{
		fs: files, entries: map[string]LostEntry{}, dirs: map[ashlar.Inode]string{src.Header().Root: "/"},
		restored: map[ashlar.Inode]ashlar.Inode{}, complete: map[string]bool{},
	}
	for _, e := range entries {
		r.entries[string(e.Path)] = e
	}
	err = sendJoined(ctx, src, Position{}, func(rec *Record) error { return r.add(ctx, rec) })
	if r.file != nil {
		r.file.discard(ctx)
	}
	return r.complete, r.lost, errors.Join(err, files.Close(ctx)) // Close syncs
}

// lostRestore is the state of one call of RestoreLost.
type lostRestore struct {
	fs       *file.FS
	entries  map[string]LostEntry          // by path
	dirs     map[ashlar.Inode]string       // the paths of the stream's directories
	restored map[ashlar.Inode]ashlar.Inode // the volume's inode for each complete file of the stream
	file     *retriedFile                  // receives records; nil between files
	complete map[string]bool
	lost     []LostFile
}

var (
	errNameInUse = errors.New("another file has its name; move that file away, or restore the lost file elsewhere")
	errOverQuota = errors.New("it exceeds a quota of its volume, directory or group, towards which its damaged copy counts too; " +
		"raise that quota until the file is restored; see `ashlar quota list`")
)

func (r *lostRestore) add(ctx context.Context, rec *Record) error {
	if f := r.file; f != nil {
		if rec.Inode != f.create.Inode {
			return errOrder
		} else if rec.Kind != Attributes {
			f.write(ctx, rec)
			return nil
		}
		ino, err := f.finish(ctx, rec)
		if r.file = nil; err == nil {
			r.restored[rec.Inode] = ino
		}
		return r.conclude(f.entry, err)
	}
	p := path.Join(r.dirs[rec.Dir], rec.Name)
	switch e, wanted := r.entries[p]; {
	case rec.Kind == Attributes: // of a directory, which keeps its present ones
	case rec.Kind == Create && rec.Type == ashlar.TypeDir:
		r.dirs[rec.Inode] = p
	case rec.Kind == Create && wanted:
		r.file = &retriedFile{entry: e, create: rec, dir: &volumeNode{fs: r.fs, inode: e.Dir, kind: ashlar.TypeDir}}
	case rec.Kind == Link && wanted:
		return r.conclude(e, r.link(ctx, e, rec))
	default:
		return errOrder
	}
	return nil
}

func (r *lostRestore) link(ctx context.Context, e LostEntry, rec *Record) error {
	ino := r.restored[rec.Inode]
	if ino == 0 {
		return refusal{errors.New("it is a hard link to a lost file")}
	}
	if a, err := r.fs.Lookup(ctx, superuser, e.Dir, rec.Name); err == nil && a.Inode == ino {
		return nil
	}
	_, err := r.fs.Link(ctx, superuser, ino, e.Dir, rec.Name)
	return err
}

// conclude records the outcome for one name. It returns an error that concerns other files too.
func (r *lostRestore) conclude(e LostEntry, err error) error {
	switch _, refused := errors.AsType[refusal](err); {
	case err == nil:
		r.complete[string(e.Path)] = true
		return nil
	case refused:
	case errors.Is(err, ashlar.Quota):
		err = errOverQuota
	case errors.Is(err, ashlar.CrossVolume):
		err = errors.New("it is a hard link to a file under another directory quota; repeat the command to restore it as a separate file")
	case isExisting(err):
		err = errNameInUse
	case isAbsent(err):
		err = errors.New("its directory was deleted")
	default:
		return fmt.Errorf("cannot restore %q: %w", e.Path, err)
	}
	r.lost = append(r.lost, LostFile{Path: ashlar.Name(e.Path), Problem: err.Error()})
	return nil
}

// retriedFile builds a lost file under a temporary name.
type retriedFile struct {
	entry  LostEntry
	create *Record
	dir    *volumeNode
	node   node  // nil unless the temporary file exists
	err    error // the first failure
}

func (f *retriedFile) temporaryName() string { return fmt.Sprint(journalPrefix, f.create.Inode) }

// open creates the temporary file. It replaces the one of an interrupted call.
func (f *retriedFile) open(ctx context.Context) {
	if f.node != nil || f.err != nil {
		return
	}
	r := *f.create
	r.Name = f.temporaryName()
	if err := f.dir.remove(ctx, r.Name, false); !isMissing(err) {
		f.err = err
	}
	if f.err != nil {
		return
	}
	if n, err := f.dir.create(ctx, &r); err != nil {
		f.err = err
	} else {
		f.node = n
	}
}

func (f *retriedFile) write(ctx context.Context, r *Record) {
	if r.Kind == Unreadable && f.err == nil {
		f.err = refusal{r.Cause}
	}
	if f.open(ctx); f.err == nil {
		f.err = f.node.write(ctx, r)
	}
}

// finish gives the file its name, unless it has been restored already. It returns the file's inode.
func (f *retriedFile) finish(ctx context.Context, attributes *Record) (ashlar.Inode, error) {
	defer f.discard(ctx)
	ino := f.findUnchanged(ctx, f.create.Name, attributes)
	if ino == 0 {
		if f.open(ctx); f.err != nil {
			return 0, f.err
		}
		if err := errors.Join(f.node.setAttributes(ctx, attributes), f.node.sync(ctx), f.node.close(ctx)); err != nil {
			return 0, err
		}
		if err := f.dir.rename(ctx, f.temporaryName(), f.dir, f.create.Name); err != nil {
			return 0, err
		}
		ino, f.node = f.node.(*volumeNode).inode, nil
	}
	if name := string(f.entry.Salvaged); name != "" && f.findUnchanged(ctx, name, attributes) != 0 {
		_ = f.dir.remove(ctx, name, false) // an object lock may keep it
	}
	return ino, nil
}

// findUnchanged returns the inode at a name if it has the type, size, owner and modification time from the backup, or else 0.
func (f *retriedFile) findUnchanged(ctx context.Context, name string, attributes *Record) ashlar.Inode {
	a, err := f.dir.fs.Lookup(ctx, superuser, f.dir.inode, name)
	if err != nil || a.Type != f.create.Type || a.Type == ashlar.TypeFile && a.Size != f.create.Size || a.UID != attributes.UID || a.Mtime != attributes.Mtime {
		return 0
	}
	return a.Inode
}

// discard removes the temporary file. If that fails, the next call of RestoreLost replaces it.
func (f *retriedFile) discard(ctx context.Context) {
	if f.node != nil {
		_ = errors.Join(f.node.close(ctx), f.dir.remove(ctx, f.temporaryName(), false))
	}
}
