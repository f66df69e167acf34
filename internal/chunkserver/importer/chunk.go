package importer

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// importChunk imports a chunk and its layer, unless that has happened. The change list records it under a mark. g.mu must be held.
func (g *group) importChunk(c place, mark extent.Version) error {
	if err := g.importLayer(c.layer); err != nil || !g.hasLayer(c.layer) || g.hasChunk(c) || g.isDeleted(c) {
		return err
	}
	old, err := g.Old.Chunk(g.key(c))
	if err = cmp.Or(err, g.checkCatalog()); err != nil {
		return err
	}
	done := replica.Edit{Mark: mark, Values: []replica.Value{chunkValue(c)}}
	if old == nil && g.trustsCatalog.Load() {
		return nil
	} else if old == nil { // a file that shows up later must not replace newer writes
		return g.commit(done, nil)
	}
	r := &chunk{Chunk: old, g: g, place: c, mark: mark}
	defer r.close()
	if err := r.settleTornBlocks(); err != nil {
		return err
	}
	file := store.ChunkFile{Chunk: uint32(c.index), Version: extent.ImportedFrom(c.layer), Extents: r.extents()}
	if !old.Stripe.IsZero() {
		file.Stripe = g.StripeName(old.Stripe)
	}
	if old.DataStart != 0 {
		file.Location = segment.Location{Name: g.key(c).Name(), DataStart: uint64(old.DataStart)}
	} else if err := r.copyReferences(&file); err != nil {
		return err
	}
	return g.commit(done, func(t *store.Txn) {
		t.Time = r.time()
		t.Adopt(c.layer, file)
	})
}

// chunk converts one chunk. Its adoption is one transaction. Those before it are safe to repeat.
type chunk struct {
	*oldstore.Chunk
	place
	g    *group
	mark extent.Version
	file vfs.File // nil until a block is read
}

func (c *chunk) close() {
	if c.file != nil {
		c.file.Close()
	}
}

func (c *chunk) time() uint32 { return uint32(max(c.Modified.Unix(), 0)) }

func (c *chunk) position(block int) uint64 {
	return extent.Position(uint32(c.index), uint32(block*extent.BlockSize))
}

// read returns the bytes that the file has for a block, or nil.
func (c *chunk) read(block int) []byte {
	if c.file == nil && c.DataStart != 0 {
		c.file, _ = c.g.FS.Open(c.Path) // the block then counts as damaged
	}
	if c.file == nil {
		return nil
	}
	b := make([]byte, extent.BlockSize)
	if _, err := c.file.ReadAt(b, c.DataStart+int64(block)*extent.BlockSize); err != nil && !errors.Is(err, io.EOF) {
		return nil
	}
	return b
}

// commitFirst commits a part of the chunk that the store cannot adopt.
func (c *chunk) commitFirst(add func(*store.Txn)) error {
	return c.g.commit(replica.Edit{Mark: c.mark}, func(t *store.Txn) {
		t.Time = c.time()
		add(t)
	})
}

// settleTornBlocks takes the blocks out of the chunk in which an interrupted write has left other bytes than the record describes.
// After a power loss, a first write over a parent is dropped. The other blocks keep their bytes, under a version that yields to an intact copy.
func (c *chunk) settleTornBlocks() error {
	torn, version := 0, protocol.Torn(c.g.Random())
	for i, b := range c.Blocks {
		if !b.Torn || !b.Known {
			continue
		}
		data := c.read(i)
		if data == nil || b.Matches(data) {
			continue
		}
		if c.Blocks[i] = (oldstore.Block{}); b.Fresh && c.g.old.Unclean {
			continue
		}
		torn++
		if err := c.commitFirst(func(t *store.Txn) { t.Write(c.layer, c.position(i), data, nil, version) }); err != nil {
			return err
		}
	}
	if torn > 0 {
		c.g.Logger.Warn("a write was interrupted before the upgrade; its blocks keep old, new or mixed bytes unless another replica has them",
			"file", c.Path, "path", c.Origin.Hint, "blocks", torn)
	}
	return nil
}

// extents returns the runs of blocks of one kind. None crosses a multiple of 1 MiB.
func (c *chunk) extents() (list extent.List) {
	layer := c.g.old.Layer(c.layer)
	parentShows := layer.Parent != 0 && c.index < uint64(layer.Hidden)
	for i, b := range c.Blocks {
		kind := extent.Missing
		switch {
		case b.State == oldstore.Absent, b.State == oldstore.Zero && !parentShows:
			continue
		case b.State == oldstore.Zero:
			kind = extent.Zero
		case b.State == oldstore.Cold:
			kind = extent.Cold
		case b.Known && c.DataStart != 0: // a lost block then keeps its fingerprint for the repair
			kind = extent.Data
		}
		at := c.position(i)
		if list.End() != at || at%extent.DataMax == 0 || list[len(list)-1].Kind != kind {
			list = append(list, extent.Extent{Start: at, End: at, Kind: kind})
		}
		e := &list[len(list)-1]
		if e.End += extent.BlockSize; kind == extent.Data || kind == extent.Cold {
			e.Sums = e.Sums.AppendFingerprint(b.CRC, b.Hash)
		}
	}
	c.pad(list)
	return list
}

// pad records the exact end of the chunk. A copy omits the padding, so the bytes must confirm it.
func (c *chunk) pad(list extent.List) {
	block, used := int(c.End/extent.BlockSize), c.End%extent.BlockSize
	last := list.Overlapping(c.position(block), c.position(block)+1)
	if used == 0 || len(last) == 0 || last[0].Kind != extent.Data || last[0].End != c.position(block)+extent.BlockSize {
		return
	}
	if data := c.read(block); data != nil && c.Blocks[block].Matches(data) && len(bytes.TrimLeft(data[used:], "\x00")) == 0 {
		last[0].Pad = uint16(extent.BlockSize - used)
	}
}

// copyReferences moves the cold extents of a file whose layout is unknown into transactions of their own.
func (c *chunk) copyReferences(file *store.ChunkFile) error {
	isCold := func(e extent.Extent) bool { return e.Kind == extent.Cold }
	for _, e := range file.Extents {
		if !isCold(e) {
			continue
		}
		if err := c.commitFirst(func(t *store.Txn) { t.WriteCold(c.layer, e.Start, e.Size(), file.Stripe, e.Sums, file.Version) }); err != nil {
			return err
		}
	}
	file.Extents = slices.DeleteFunc(file.Extents, isCold)
	return nil
}
