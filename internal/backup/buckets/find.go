package buckets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stateMax bounds the size of a stream.BucketStateFile.
const stateMax = 4 << 20

// directory is a directory of the volume.
type directory struct {
	inode ashlar.Inode
	path  string
}

// bucketCopy is a directory that has the state directory of a bucket.
type bucketCopy struct {
	directory
	stateName    string
	stateDir     ashlar.Inode
	mark         string // see markOf
	lostSettings bool   // the copy has no data; see inferState
	indirect     bool   // see stream.IndirectCopy
	known        bool   // see stream.KnownCopies
	data         []byte
	state        stream.BucketState // decoded from data
}

func (b *bucketCopy) stateFile() string {
	return path.Join(b.path, b.stateName, stream.BucketStateFile)
}

// locate returns the directory at a path, or the zero value if the path leads to a file or through a symbolic link.
func (r *restorer) locate(ctx context.Context, name string) (directory, error) {
	dir := directory{r.fs.Root(), path.Join("/", name)}
	for part := range strings.FieldsFuncSeq(dir.path, func(c rune) bool { return c == '/' }) {
		a, err := r.fs.Lookup(ctx, superuser, dir.inode, part)
		if err != nil || a.Type != ashlar.TypeDir {
			return directory{}, err
		}
		dir.inode = a.Inode
	}
	return dir, nil
}

// eachEntry calls f for the entries of a directory. It takes no leases, which the import would only have to recall.
func (r *restorer) eachEntry(ctx context.Context, dir ashlar.Inode, f func(*wire.DirEntry) error) error {
	for m := (&wire.Readdir{Inode: dir, Limit: 1024}); ; {
		var reply wire.ReaddirReply
		if err := r.fs.Do(ctx, superuser, m, &reply); err != nil {
			return err
		}
		for i := range reply.Entries {
			if err := f(&reply.Entries[i]); err != nil {
				return err
			}
			m.Cookie = reply.Entries[i].Cookie
		}
		if reply.EOF {
			return nil
		}
	}
}

// markOf returns the value of wire.SavedBucketXattr if an entry is the state directory of a bucket, and otherwise "".
func (r *restorer) markOf(ctx context.Context, e *wire.DirEntry) (string, error) {
	if e.Type != ashlar.TypeDir || !strings.HasPrefix(e.Name, stream.BucketStateDir) {
		return "", nil
	}
	value, err := r.fs.GetXattr(ctx, superuser, e.Inode, wire.SavedBucketXattr)
	if errors.Is(err, ashlar.NoAttr) {
		return "", nil
	}
	return string(value), err
}

func (r *restorer) isSnapshotsDir(dir ashlar.Inode, e *wire.DirEntry) bool {
	return dir == r.fs.Root() && e.Name == wire.SnapshotsDir
}

// search is the result of findCopies.
type search struct {
	copies   []*bucketCopy   // those that the options select; outer ones come first
	indirect []*bucketCopy   // their state is not read
	marks    map[string]bool // of all state directories
	complete int             // the number of copies that have their settings
}

// dropSuperseded removes each copy with lost settings if a complete copy has its directory or, with byName, its name.
func (s *search) dropSuperseded(byName bool) {
	all := slices.Clone(s.copies)
	s.copies = slices.DeleteFunc(s.copies, func(b *bucketCopy) bool {
		return b.lostSettings && slices.ContainsFunc(all, func(x *bucketCopy) bool { return !x.lostSettings && (x.inode == b.inode || byName && x.mark == b.mark) })
	})
}

// findCopies searches a tree breadth first, until it has all selected copies.
func (r *restorer) findCopies(ctx context.Context, top directory) (*search, error) {
	s := &search{marks: map[string]bool{}}
	for queue := []directory{top}; len(queue) > 0 && (r.opts.All || s.complete < len(r.opts.Stream.Buckets)); queue = queue[1:] {
		dir := queue[0]
		err := r.eachEntry(ctx, dir.inode, func(e *wire.DirEntry) error {
			mark, err := r.markOf(ctx, e)
			if mark != "" {
				return r.consider(ctx, s, top, &bucketCopy{directory: dir, stateName: e.Name, stateDir: e.Inode, mark: mark, indirect: mark == stream.IndirectCopy})
			}
			if e.Type == ashlar.TypeDir && r.opts.Name == "" && !r.isSnapshotsDir(dir.inode, e) {
				queue = append(queue, directory{e.Inode, path.Join(dir.path, e.Name)})
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	s.dropSuperseded(!r.opts.All)
	if r.opts.Name == "" {
		return s, nil
	}
	// The user has chosen this directory. Its direct copy, if it has one, is the newer one.
	for _, b := range s.indirect {
		if s.complete > 0 || len(s.copies) > 0 && !s.copies[0].indirect {
			break
		}
		if err := r.selectCopy(ctx, s, b, ""); err != nil {
			return nil, err
		}
	}
	s.dropSuperseded(false)
	s.indirect = nil
	return s, nil
}

// consider adds a state directory to a search.
func (r *restorer) consider(ctx context.Context, s *search, top directory, b *bucketCopy) error {
	s.marks[b.mark] = true
	if b.indirect && r.opts.All {
		s.indirect = append(s.indirect, b)
	}
	switch {
	case b.indirect:
		return nil
	case r.opts.All:
		return r.selectCopy(ctx, s, b, "")
	case r.opts.Stream.Buckets[b.mark] == "":
		return nil
	}
	return r.selectCopy(ctx, s, b, path.Join("/", r.opts.Stream.Path, strings.TrimPrefix(b.path, top.path), b.stateName))
}

// selectCopy reads the settings of a copy, and adds it to a search. source, unless empty, is the path of the
// state directory in the stream. The header must then list it.
func (r *restorer) selectCopy(ctx context.Context, s *search, b *bucketCopy, source string) error {
	a, err := r.fs.Lookup(ctx, superuser, b.stateDir, stream.BucketStateFile)
	if errors.Is(err, ashlar.NotExist) {
		s.copies = append(s.copies, b)
		return r.inferState(ctx, b)
	} else if err != nil || a.Type != ashlar.TypeFile {
		return err
	}
	h, err := r.fs.Open(ctx, superuser, a.Inode, file.Read)
	if err != nil {
		return err
	}
	b.data = make([]byte, min(a.Size, stateMax))
	_, err = h.ReadAt(ctx, b.data, 0)
	if err := errors.Join(err, h.Close(ctx)); err != nil {
		return err
	}
	err = json.Unmarshal(b.data, &b.state)
	switch {
	case source != "" && r.opts.Stream.Buckets[b.state.Name] != stream.BucketDigest(source, b.data):
		return nil
	case err != nil:
		return ashlar.E("read", ashlar.Corrupt, b.stateFile(), err)
	}
	s.copies = append(s.copies, b)
	s.complete++
	return nil
}

// omissions reports the indirect copies of a search, and the buckets of the stream that it has not found.
func (r *restorer) omissions(s *search, top directory) (results []Result) {
	for _, b := range s.indirect {
		source := r.volume + ":" + b.path
		results = append(results, Result{Source: source, Problem: fmt.Sprintf("%s was an ordinary directory of the source, and may be outdated or forged; "+
			"to serve its objects without its access settings, run `ashlar bucket restore %s --name NAME`", b.stateName, source)})
	}
	found := map[string]bool{}
	for _, b := range s.copies {
		found[b.state.Name] = true
	}
	for _, b := range r.live { // an interrupted call has restored these
		found[b.Name] = found[b.Name] || b.Volume == r.volume && (b.Path == top.path || within(b.Path, top.path))
	}
	for _, name := range slices.Sorted(maps.Keys(r.opts.Stream.Buckets)) {
		if !found[name] && (r.opts.Stream.Path == "" || s.marks[name]) { // otherwise it lies outside the restored path
			results = append(results, Result{Name: name, Source: r.volume + ":" + top.path,
				Problem: fmt.Sprintf("the settings of bucket %s are missing or damaged; restore another backup, or serve its files with `ashlar bucket restore DIRECTORY --name NAME` or `ashlar bucket create`", name)})
		}
	}
	return results
}

// removeState removes the state directory of a bucket, unless it has files that were not imported. It returns their number.
func (r *restorer) removeState(ctx context.Context, b *bucketCopy) (left int, err error) {
	err = r.eachEntry(ctx, b.stateDir, func(e *wire.DirEntry) error {
		if e.Name != stream.BucketStateFile {
			left++
		}
		return nil
	})
	if err != nil || left > 0 {
		return left, err
	}
	if _, err := r.fs.Remove(ctx, superuser, b.stateDir, stream.BucketStateFile, false); err != nil && !errors.Is(err, ashlar.NotExist) {
		return 0, err
	}
	return 0, r.removeEmptyDir(ctx, b.inode, b.stateName)
}

// removeSnapshotsDir removes the empty /.snapshots from the copy of a bucket that was at the root of its volume.
// Only such a bucket excludes that directory. In any other place, it would become an object.
func (r *restorer) removeSnapshotsDir(ctx context.Context, b *bucketCopy, originalPath string) error {
	if originalPath != "/" || b.inode == r.fs.Root() {
		return nil
	}
	err := r.removeEmptyDir(ctx, b.inode, wire.SnapshotsDir)
	if errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.NotEmpty) || errors.Is(err, ashlar.NotDir) {
		return nil
	}
	return err
}

// removeEmptyDir removes an empty directory, and keeps the modification time of its parent.
func (r *restorer) removeEmptyDir(ctx context.Context, parent ashlar.Inode, name string) error {
	before, err := r.fs.GetAttr(ctx, superuser, parent)
	if err != nil {
		return err
	}
	if _, err := r.fs.Remove(ctx, superuser, parent, name, true); err != nil {
		return err
	}
	_, err = r.fs.SetAttr(ctx, superuser, &wire.SetAttr{Inode: parent, Valid: wire.SetMtime, Mtime: before.Mtime})
	return err
}
