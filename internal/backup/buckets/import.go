package buckets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// importsAtOnce is the number of requests in flight.
const importsAtOnce = 32

// importer imports objects into one bucket.
type importer struct {
	*restorer
	ref               wire.BucketRef
	indirect          bool   // the copy is indirect, and so are the copies of the buckets within it
	prefix            string // precedes the key of each entry
	unversioned       bool   // the versions stay in the state directory
	objects, versions atomic.Uint64
}

func (r *restorer) newImporter(b *admin.Bucket) *importer {
	return &importer{restorer: r, ref: wire.BucketRef{Name: b.Name, ID: b.ID}}
}

// timed returns the bucket for a request that may begin a retention period.
func (im *importer) timed() wire.BucketRef {
	ref := im.ref
	ref.Time = time.Now().UnixNano()
	return ref
}

// inParallel calls walk with a function that starts a request, and waits for all requests.
func (im *importer) inParallel(ctx context.Context, walk func(ctx context.Context, start func(key string, m wire.Message, count *atomic.Uint64)) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(importsAtOnce)
	err := walk(ctx, func(key string, m wire.Message, count *atomic.Uint64) {
		g.Go(func() error {
			switch err := im.fs.Do(ctx, superuser, m, &wire.Empty{}); {
			case errors.Is(err, ashlar.Exist): // the entry stays in the state directory, which reports it
				return nil
			case err != nil:
				return fmt.Errorf("object %q: %w", key, err)
			}
			if count.Add(1); im.opts.Progress != nil {
				im.opts.Progress()
			}
			return nil
		})
	})
	return cmp.Or(g.Wait(), err)
}

// entries imports the old versions, delete markers and unmapped objects of a state directory.
func (im *importer) entries(ctx context.Context, dir ashlar.Inode) error {
	var decoder stream.EntryDecoder
	return im.inParallel(ctx, func(ctx context.Context, start func(string, wire.Message, *atomic.Uint64)) error {
		return im.eachEntry(ctx, dir, func(d *wire.DirEntry) error {
			e, names := decoder.Add(d.Name)
			if e == nil || im.unversioned && e.Position != 0 || len(im.prefix)+len(e.Key) > wire.KeyMax {
				return nil
			}
			e.Key = im.prefix + e.Key
			count := &im.versions
			if e.Position == 0 {
				count = &im.objects
			}
			start(e.Key, &wire.ImportEntry{BucketRef: im.timed(), Entry: *e, Dir: dir, Names: names}, count)
			return nil
		})
	})
}

// path imports the directory at a path in the bucket, or the file if dir is 0.
func (im *importer) path(ctx context.Context, dir ashlar.Inode, name string) error {
	switch {
	case !utf8.ValidString(name) || len(name) >= wire.KeyMax:
		return nil
	case dir == 0:
		return im.fs.Do(ctx, superuser, &wire.ImportObject{BucketRef: im.timed(), Key: name}, &wire.Empty{})
	case name != "":
		name += "/"
	}
	return im.tree(ctx, dir, name)
}

// tree imports a directory with all below it. prefix is its key, or empty for the directory of the bucket.
func (im *importer) tree(ctx context.Context, dir ashlar.Inode, prefix string) error {
	return im.inParallel(ctx, func(ctx context.Context, start func(string, wire.Message, *atomic.Uint64)) error {
		return im.walk(ctx, dir, prefix, func(key string) { start(key, &wire.ImportObject{BucketRef: im.timed(), Key: key}, &im.objects) })
	})
}

// walk calls visit with the keys of a tree. It leaves out the copies of other buckets, and the masters ignore
// the keys in inner buckets.
func (im *importer) walk(ctx context.Context, dir ashlar.Inode, prefix string, visit func(key string)) error {
	if prefix != "" {
		if other, err := im.isCopy(ctx, dir); err != nil || other {
			return err
		}
		visit(prefix)
	}
	return im.eachEntry(ctx, dir, func(e *wire.DirEntry) error {
		key := prefix + e.Name
		switch mark, err := im.markOf(ctx, e); {
		case err != nil || prefix == "" && mark != "" || im.isBucket(mark) || im.isSnapshotsDir(dir, e) || !utf8.ValidString(key):
			return err
		case e.Type == ashlar.TypeDir && len(key) < wire.KeyMax:
			return im.walk(ctx, e.Inode, key+"/", visit)
		case e.Type == ashlar.TypeFile && len(key) <= wire.KeyMax:
			visit(key)
		}
		return nil
	})
}

// isBucket reports whether the mark of a state directory stands for a bucket of the source. The files
// around any other state directory were objects of the outer bucket.
func (im *importer) isBucket(mark string) bool {
	return mark != "" && (mark != stream.IndirectCopy || im.indirect)
}

// isCopy reports whether a directory is the copy of a bucket.
func (im *importer) isCopy(ctx context.Context, dir ashlar.Inode) (bool, error) {
	for n := 0; ; n++ {
		name := wire.BucketStateName(n)
		a, err := im.fs.Lookup(ctx, superuser, dir, name)
		if errors.Is(err, ashlar.NotExist) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		if mark, err := im.markOf(ctx, &wire.DirEntry{Inode: a.Inode, Type: a.Type, Name: name}); err != nil || im.isBucket(mark) {
			return err == nil, err
		}
	}
}
