package bucket

import (
	"bytes"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// A listing merges cursors. Each yields keys in byte order and can skip forward to a lower bound.

// indexEntry is an entry in an index of a bucket.
type indexEntry struct {
	key    string
	number uint64
	value  []byte
}

// scanIndex returns the first n entries in a range of an index.
func scanIndex(tx key.Tx, lo, hi []byte, n int) (out []indexEntry) {
	tx.Scan(lo, hi, func(k, v []byte) bool {
		name, number := key.IndexedParts(k)
		out = append(out, indexEntry{name, number, bytes.Clone(v)})
		return len(out) < n
	})
	return out
}

// firstEntries returns the first n entries of an index.
func (b *bucketOp) firstEntries(kind key.Kind, n int) []indexEntry {
	lo, hi := key.Range64(kind, b.Root)
	return scanIndex(b.ns.Tx, lo, hi, n)
}

// indexCursor reads an index in batches.
type indexCursor struct {
	b       *bucketOp
	kind    key.Kind
	size    int // of a batch
	batch   []indexEntry
	drained bool // the batch ends with the last entry
}

// seek returns the first entry that is not below (name, number), or nil. Bounds must not fall.
func (c *indexCursor) seek(name string, number uint64) *indexEntry {
	for ; len(c.batch) > 0; c.batch = c.batch[1:] {
		if e := &c.batch[0]; e.key > name || e.key == name && e.number >= number {
			return e
		}
	}
	if c.drained {
		return nil
	}
	_, hi := key.Range64(c.kind, c.b.Root)
	c.batch = scanIndex(c.b.ns.Tx, key.Indexed(c.kind, c.b.Root, name, number), hi, c.size)
	c.drained = len(c.batch) < c.size
	return c.seek(name, number)
}

// treeEntry is a name below the root of a bucket. The key of a directory ends in a slash.
type treeEntry struct {
	key string
	namespace.Dentry
	summary *summary // or nil
}

// listable reports whether the entry can be an object. Symbolic links and special files cannot.
func (e *treeEntry) listable() bool {
	return (e.Type == ashlar.TypeFile || e.Type == ashlar.TypeDir) && isKey(e.key)
}

// treeCursor walks the directories of a bucket in key order. It yields a directory before its
// contents, and enters it only if the next bound lies inside.
type treeCursor struct {
	b       *bucketOp
	size    int  // of a batch
	brief   bool // it reads summaries
	frames  []*treeFrame
	current *treeEntry
}

// treeFrame is the position in one directory.
//
// Names are stored in byte order, but the directory "a" has the key "a/", which sorts after "a-b"
// and "a.txt". So a directory waits in pending until the scan has passed its key.
type treeFrame struct {
	dir      *namespace.Inode
	base     string // the key of the directory
	readable bool
	next     string      // the name at which the next batch begins
	batch    []treeEntry // in order of name, with keys that have no final slash yet
	pending  []treeEntry // the last has the lowest key
	drained  bool
}

// seek returns the first entry whose key is not below lo, or nil. Bounds must not fall.
func (c *treeCursor) seek(lo string) (*treeEntry, error) {
	for len(c.frames) > 0 {
		if e := c.current; e != nil {
			if e.key >= lo {
				return e, nil
			}
			c.current = nil
			if e.Type == ashlar.TypeDir && strings.HasPrefix(lo, e.key) && e.listable() {
				dir, err := c.b.ns.Child(e.Inode)
				if err != nil {
					return nil, err
				}
				c.enter(dir, e.key)
			}
		}
		f := c.frames[len(c.frames)-1]
		if rest, inside := strings.CutPrefix(lo, f.base); inside {
			var err error
			if c.current, err = c.take(f, rest); err != nil {
				return nil, err
			}
		}
		if c.current == nil {
			c.frames = c.frames[:len(c.frames)-1]
		}
	}
	return nil, nil
}

// enter descends into a directory that the caller may search.
func (c *treeCursor) enter(dir *namespace.Inode, base string) {
	if dir.Entries > 0 && !c.b.endsAt(dir) && c.b.ns.CheckAccess(dir, namespace.MayExec) == nil {
		c.frames = append(c.frames, &treeFrame{dir: dir, base: base, readable: c.b.ns.CheckAccess(dir, namespace.MayRead) == nil})
	}
}

// take removes the next entry of a directory, or returns nil. rest is the bound within the directory.
func (c *treeCursor) take(f *treeFrame, rest string) (*treeEntry, error) {
	for {
		if len(f.batch) == 0 && !f.drained {
			if err := c.fill(f, rest); err != nil {
				return nil, err
			}
		}
		if n := len(f.pending) - 1; n >= 0 && (len(f.batch) == 0 || f.pending[n].key < f.batch[0].key) {
			e := f.pending[n]
			f.pending = f.pending[:n]
			return &e, nil
		}
		if len(f.batch) == 0 {
			return nil, nil
		}
		e := &f.batch[0]
		f.batch = f.batch[1:]
		if e.Type != ashlar.TypeDir {
			return e, nil
		}
		f.pending = append(f.pending, treeEntry{key: e.key + "/", Dentry: e.Dentry})
	}
}

// fill reads the next batch of a directory.
func (c *treeCursor) fill(f *treeFrame, rest string) (err error) {
	if rest > f.next {
		if err := c.skip(f, rest); err != nil {
			return err
		}
	}
	if f.readable {
		lo, hi := key.Range64(key.KindDentry, f.dir.Attr.Inode)
		f.batch = make([]treeEntry, 0, min(uint64(c.size), f.dir.Entries))
		c.b.ns.Tx.Scan(key.Dentry(f.dir.Attr.Inode, f.next), hi, func(k, v []byte) bool {
			f.batch = append(f.batch, treeEntry{key: f.base + string(k[len(lo):])})
			err = key.Decode(v, &f.batch[len(f.batch)-1].Dentry)
			return err == nil && len(f.batch) < c.size
		})
	}
	if c.brief && len(f.batch) > 0 && err == nil {
		err = c.addSummaries(f)
	}
	if f.drained = len(f.batch) < c.size; !f.drained {
		f.next = f.batch[len(f.batch)-1].key[len(f.base):] + "\x00"
	}
	return err
}

// skip moves the scan of a directory forward to rest. A directory whose name is a prefix of rest
// lies before that point, but its key may not. Such directories are looked up by name.
func (c *treeCursor) skip(f *treeFrame, rest string) error {
	f.next, f.pending = rest, f.pending[:0]
	for n := 1; n < len(rest) && n <= ashlar.NameMax && rest[n-1] != '/'; n++ {
		if rest[n] > '/' || !f.readable && rest[n] != '/' {
			continue
		}
		d, ok, err := c.b.ns.Find(f.dir, rest[:n])
		if err != nil {
			return err
		}
		if ok && d.Type == ashlar.TypeDir {
			f.pending = append(f.pending, treeEntry{key: f.base + rest[:n] + "/", Dentry: d})
		}
	}
	return nil
}
