package buckets

import (
	"context"
	"encoding/json"
	"errors"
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
	stateName string
	stateDir  ashlar.Inode
	state     stream.BucketState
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

// isState reports whether an entry is the state directory of a bucket.
func (r *restorer) isState(ctx context.Context, e *wire.DirEntry) (bool, error) {
	if e.Type != ashlar.TypeDir || !strings.HasPrefix(e.Name, stream.BucketStateDir) {
		return false, nil
	}
	_, err := r.fs.GetXattr(ctx, superuser, e.Inode, wire.SavedBucketXattr)
	if errors.Is(err, ashlar.NoAttr) {
		return false, nil
	}
	return err == nil, err
}

func (r *restorer) isSnapshotsDir(dir ashlar.Inode, e *wire.DirEntry) bool {
	return dir == r.fs.Root() && e.Name == wire.SnapshotsDir
}

// findCopies searches a tree breadth first, until it has all selected copies. Outer ones come first.
func (r *restorer) findCopies(ctx context.Context, top directory) (copies []*bucketCopy, _ error) {
	for queue := []directory{top}; len(queue) > 0 && (r.opts.All || len(copies) < len(r.opts.Only)); queue = queue[1:] {
		dir := queue[0]
		err := r.eachEntry(ctx, dir.inode, func(e *wire.DirEntry) error {
			isState, err := r.isState(ctx, e)
			if isState {
				b := &bucketCopy{directory: dir, stateName: e.Name, stateDir: e.Inode}
				selected, err := r.readState(ctx, b)
				if selected {
					copies = append(copies, b)
				}
				return err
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
	return copies, nil
}

// readState reads the settings of a copy, and reports whether the options select it.
func (r *restorer) readState(ctx context.Context, b *bucketCopy) (selected bool, err error) {
	a, err := r.fs.Lookup(ctx, superuser, b.stateDir, stream.BucketStateFile)
	if errors.Is(err, ashlar.NotExist) { // the directory is what an import has left
		return false, nil
	} else if err != nil {
		return false, err
	}
	h, err := r.fs.Open(ctx, superuser, a.Inode, file.Read)
	if err != nil {
		return false, err
	}
	data := make([]byte, min(a.Size, stateMax))
	_, err = h.ReadAt(ctx, data, 0)
	if err := errors.Join(err, h.Close(ctx)); err != nil || !r.opts.All && !slices.Contains(r.opts.Only, stream.BucketDigest(data)) {
		return false, err
	}
	if err := json.Unmarshal(data, &b.state); err != nil {
		return false, ashlar.E("read", ashlar.Corrupt, b.stateFile(), err)
	}
	return true, nil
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
	root, err := r.fs.GetAttr(ctx, superuser, b.inode)
	if err != nil {
		return 0, err
	}
	if _, err := r.fs.Remove(ctx, superuser, b.stateDir, stream.BucketStateFile, false); err != nil {
		return 0, err
	}
	if _, err := r.fs.Remove(ctx, superuser, b.inode, b.stateName, true); err != nil {
		return 0, err
	}
	_, err = r.fs.SetAttr(ctx, superuser, &wire.SetAttr{Inode: b.inode, Valid: wire.SetMtime, Mtime: root.Mtime})
	return 0, err
}
