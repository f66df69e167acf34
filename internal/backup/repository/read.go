package repository

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// blocksCached is the number of decrypted blocks that a restore keeps in memory.
const blocksCached = 32

// ReadOptions holds the options of [Repository.Read].
type ReadOptions struct {
	Identities []age.Identity // private keys
	// Path selects one file or directory of a volume. A directory becomes the root of the stream.
	// Any other file becomes the only entry of its directory, which becomes the root.
	Path string
}

// Reader is a backup, merged with those that it depends on into one full stream.
type Reader struct {
	repo       *Repository
	identities []age.Identity
	header     stream.Header
	backup     string
	index      *index
	segments   []indexedSegment
	only       *item // the entry that Path selects, unless it is a directory
}

type indexedSegment struct {
	object string
	blocks []block
}

// Read opens a backup. It reads the indexes of its chain into a temporary directory, but no file
// data. The caller must close the Reader.
func (r *Repository) Read(ctx context.Context, id string, o ReadOptions) (*Reader, error) {
	c, err := r.load(ctx)
	if err != nil {
		return nil, err
	}
	chain, err := c.chain(id)
	if err != nil {
		return nil, c.suggestEarlier(err, id)
	}
	if len(chain) == 0 {
		return nil, ashlar.E("read backup", ashlar.Invalid, r.job, errors.New("the ID of the backup is empty"))
	}
	rd := &Reader{repo: r, identities: o.Identities, backup: id, header: chain[len(chain)-1].Header}
	rd.header.From = stream.Snapshot{}
	if rd.index, err = newIndex(); err != nil {
		return nil, err
	}
	if err = rd.load(ctx, chain); err == nil {
		err = rd.choose(o.Path)
	}
	if err != nil {
		return nil, errors.Join(c.suggestEarlier(err, id), rd.Close())
	}
	return rd, nil
}

// suggestEarlier adds the next step to damage that prevents every restore from a backup.
func (c *catalog) suggestEarlier(err error, id string) error {
	d, ok := errors.AsType[*Damage](err)
	if !ok || c.manifests[id] == nil {
		return err
	}
	first := cmp.Or(c.manifests[d.Backup], c.manifests[id]) // that is known to be unusable
	for _, m := range slices.Backward(c.ordered[:slices.Index(c.ordered, first)]) {
		if _, whole := c.extensible(m, m.Backup.Recipients); whole && m.Backup.Source == first.Backup.Source {
			return cmderr.Hintf(err, "no file of backup %s can be restored without this object; to restore the newest backup before the damage, use --backup %s", id, m.Backup.ID)
		}
	}
	return cmderr.Hintf(err, "the store has no intact earlier backup of this source; copy the object back from another copy of the store")
}

// Close deletes the temporary directory.
func (rd *Reader) Close() error { return rd.index.close() }

// Header implements [stream.Source].
func (rd *Reader) Header() stream.Header { return rd.header }

func (rd *Reader) load(ctx context.Context, chain []*manifest) error {
	objects := sha256.New()
	for _, m := range chain {
		for _, s := range m.Segments {
			object := rd.repo.name(m.Backup.ID, s.Sum, segmentSuffix)
			objects.Write([]byte(s.Sum))
			b, err := rd.repo.read(ctx, object, s.IndexOffset, s.Size-s.IndexOffset, s.IndexSum)
			if err == nil {
				b, err = decrypt(object, b, rd.identities)
			}
			if err != nil {
				return err
			}
			blocks, err := decodeIndex(object, b, func(r *stream.Record, at location) error {
				return rd.index.add(&item{Record: *r, segment: uint32(len(rd.segments)), location: at})
			})
			if err != nil {
				return err
			}
			rd.segments = append(rd.segments, indexedSegment{object, blocks})
		}
	}
	rd.header.Numbering = hex.EncodeToString(objects.Sum(nil)[:8])
	return rd.index.flush()
}

// choose limits the stream to a path. It follows no symbolic links.
func (rd *Reader) choose(p string) error {
	if p = path.Clean("/" + p); p == "/" {
		return nil
	}
	dir := ""
	rd.header.Ancestors = map[string]*stream.Record{}
	for name := range strings.SplitSeq(p[1:], "/") {
		entry, err := rd.index.get(nameKey(rd.header.Root, name))
		if err != nil {
			return err
		}
		if entry == nil || rd.only != nil {
			return ashlar.E("read backup", ashlar.NotExist, p, fmt.Errorf("backup %s does not contain this path", rd.backup))
		}
		if entry.Type == ashlar.TypeDir {
			rd.header.Root, dir = entry.Inode, path.Join(dir, name)
			if rd.header.Ancestors[dir], err = rd.attributesOf(entry.Inode); err != nil {
				return err
			}
		} else {
			rd.only, rd.header.File = entry, name
		}
	}
	rd.header.Source += ":" + p // a part is no base for an incremental stream of the whole
	return nil
}

// attributesOf returns the attributes and all extended attributes of a directory as one record.
func (rd *Reader) attributesOf(dir ashlar.Inode) (all *stream.Record, err error) {
	w := &walker{Reader: rd, emit: func(r *stream.Record) error {
		if all == nil {
			all = r
		} else {
			all.Xattrs = append(all.Xattrs, r.Xattrs...)
		}
		return nil
	}}
	err = w.directoryAttributes(dir)
	return all, err
}

// Send implements [stream.Source]. It fetches only the blocks that hold data of the selected files.
// The Data and Zero records of a file may overlap, so the receiver must apply them in order.
func (rd *Reader) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	w := &walker{Reader: rd, start: start, emit: emit, linked: map[ashlar.Inode]bool{}, parents: map[ashlar.Inode]bool{}}
	switch {
	case rd.header.Image:
		return w.content(ctx, 0, 0)
	case rd.only != nil:
		if err := w.entry(ctx, rd.only); err != nil {
			return err
		}
		return w.directoryAttributes(rd.header.Root)
	}
	return w.directory(ctx, rd.header.Root)
}

// walker is the state of one call of Send.
type walker struct {
	*Reader
	start   stream.Position
	emit    func(*stream.Record) error
	item    uint64
	linked  map[ashlar.Inode]bool // files with several names that were already sent
	parents map[ashlar.Inode]bool // directories that are being sent
	cache   []cachedBlock         // the most recently used is last
}

type cachedBlock struct {
	segment, block uint32
	data           []byte
}

// send emits a record as the next item.
func (w *walker) send(r stream.Record) error {
	w.item++
	return w.sendAt(r, 0)
}

func (w *walker) sendAt(r stream.Record, offset uint64) error {
	if r.At = (stream.Position{Item: w.item, Offset: offset}); r.At.Before(w.start) {
		return nil
	}
	return w.emit(&r)
}

// need returns a record that a valid chain has.
func (w *walker) need(ino ashlar.Inode, k []byte) (*item, error) {
	it, err := w.index.get(k)
	if err == nil && it == nil {
		err = w.inconsistent(ino, "lacks a record")
	}
	return it, err
}

func (w *walker) inconsistent(ino ashlar.Inode, problem string) error {
	return ashlar.E("read backup", ashlar.Corrupt, w.backup, fmt.Errorf("inode %d %s", ino, problem))
}

func (w *walker) directory(ctx context.Context, dir ashlar.Inode) error {
	if w.parents[dir] {
		return w.inconsistent(dir, "contains itself")
	}
	w.parents[dir] = true
	defer delete(w.parents, dir)
	// The entries are in the order in which they were stored, so blocks are read in sequence.
	err := w.index.scan(tableEntries, dir, 0, func(e *item) error {
		holder, err := w.index.get(nameKey(dir, e.Name))
		if err != nil || holder == nil || holder.sequence != e.sequence {
			return err
		}
		return w.entry(ctx, e)
	})
	if err != nil {
		return err
	}
	return w.directoryAttributes(dir)
}

func (w *walker) directoryAttributes(dir ashlar.Inode) error {
	attr, err := w.need(dir, key(tableAttributes, dir, 0))
	if err != nil {
		return err
	}
	return w.attributes(attr)
}

func (w *walker) entry(ctx context.Context, e *item) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if w.linked[e.Inode] {
		return w.send(stream.Record{Kind: stream.Link, Inode: e.Inode, Dir: e.Dir, Name: e.Name, Type: e.Type})
	}
	create, err := w.need(e.Inode, key(tableCreate, e.Inode))
	if err != nil {
		return err
	}
	create.Dir, create.Name = e.Dir, e.Name
	if err := w.send(create.Record); err != nil {
		return err
	}
	switch create.Type {
	case ashlar.TypeDir:
		return w.directory(ctx, e.Inode)
	case ashlar.TypeFile:
		if err := w.content(ctx, e.Inode, create.sequence); err != nil {
			return err
		}
	}
	attr, err := w.need(e.Inode, key(tableAttributes, e.Inode, 0))
	if err != nil {
		return err
	}
	if attr.Nlink > 1 {
		w.linked[e.Inode] = true
	}
	return w.attributes(attr)
}

func (w *walker) attributes(attr *item) error {
	err := w.send(attr.Record)
	for i := uint64(1); i <= uint64(attr.More) && err == nil; i++ {
		var more *item
		if more, err = w.need(attr.Inode, key(tableAttributes, attr.Inode, i)); err == nil {
			err = w.sendAt(more.Record, i)
		}
	}
	return err
}

// content replays the changes of a file's data since its creation. The increments of a chain are
// not much larger than its full backup, which bounds the data that is later overwritten.
func (w *walker) content(ctx context.Context, ino ashlar.Inode, created uint64) error {
	w.item++
	return w.index.scan(tableContent, ino, created, func(it *item) error {
		if it.Kind == stream.Data && !(stream.Position{Item: w.item, Offset: it.sequence}).Before(w.start) {
			data, err := w.block(ctx, it.segment, it.block)
			if err != nil {
				return err
			}
			it.Data = slices.Clone(data[it.offset:][:it.Size])
		}
		return w.sendAt(it.Record, it.sequence)
	})
}

func (w *walker) block(ctx context.Context, segment, number uint32) ([]byte, error) {
	b := cachedBlock{segment: segment, block: number}
	if i := slices.IndexFunc(w.cache, func(c cachedBlock) bool { return c.segment == segment && c.block == number }); i >= 0 {
		b = w.cache[i]
		w.cache = slices.Delete(w.cache, i, i+1)
	} else {
		var err error
		s := &w.segments[segment]
		if b.data, err = w.repo.readBlock(ctx, s.object, s.blocks[number], w.identities); err != nil {
			return nil, err
		}
	}
	if len(w.cache) == blocksCached {
		w.cache = slices.Delete(w.cache, 0, 1)
	}
	w.cache = append(w.cache, b)
	return b.data, nil
}
