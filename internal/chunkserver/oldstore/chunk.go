package oldstore

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// readAttempts is the number of times that damaged records are read, because one read can be wrong (I-16).
const readAttempts = 3

// Chunk describes a chunk. Its data is not read or verified.
type Chunk struct {
	// Path is the name of its file, which may be missing, and DataStart the offset of the first block there.
	// That is 0 if damage hides it.
	Path      string
	DataStart int64
	// Blocks ends with the last block that is not absent.
	Blocks []Block
	// End is the position after the last written byte, as far as that is known.
	End uint32
	// Stripe has the Cold blocks.
	Stripe wire.StripeID
	// Changed is at least the epoch of the last change, unless the chunk is doubtful or damaged.
	Changed  ashlar.Epoch
	Modified time.Time
	// Size and Origin are zero if the header is damaged.
	Size   uint32
	Origin wire.Origin
	// Damaged says that the file, its header or whole records are lost. Single blocks can be Lost without that.
	Damaged bool
}

// Chunk returns a chunk, or nil if it does not exist. Damage is no error, but makes the blocks Lost that may be affected (I-11).
func (d *Disk) Chunk(k Key) (c *Chunk, err error) {
	row, err := d.row(k)
	for attempt := 0; row != nil && err == nil && attempt < readAttempts; attempt++ {
		r := chunkReader{Disk: d, key: k, layer: d.group(k.Group).Layer(k.Layer), row: row, doubt: d.doubts[k]}
		if c, err = r.read(); c == nil || !c.Damaged {
			break
		}
	}
	if err := d.fs.check(err); err != nil {
		return nil, err
	}
	return c, nil
}

// chunkReader combines the file of a chunk with what the disk knows about it.
type chunkReader struct {
	*Disk
	key   Key
	layer Layer
	row   *row
	doubt doubt
	file  chunkFile
	// headless says that the header is damaged, and zeroed that the damage may also have zeroed records.
	headless, zeroed bool
}

func (r *chunkReader) read() (*Chunk, error) {
	c := &Chunk{Path: path.Join(r.config.Dir, r.key.Name()), Changed: r.row.changed}
	if r.row.modified != 0 {
		c.Modified = time.Unix(int64(r.row.modified), 0)
	}
	f, err := r.config.FS.Open(c.Path)
	if err == nil {
		defer f.Close()
		err = r.useFile(c, f)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if exists, err := r.readHeader(c); !exists || err != nil {
		return nil, err
	}
	c.Stripe, c.Damaged = cmp.Or(r.row.stripe, r.file.reference.stripe), r.headless
	for page := range max(pageOf(r.file.regions()-1)+1, len(r.row.bounds)) {
		for i, record := range r.readPage(page) {
			if record.end > 0 {
				c.End = uint32(firstRegion(page)+i)*regionSize + record.end
			}
			c.Changed, c.Damaged = max(c.Changed, record.epoch), c.Damaged || record.invalid
			r.addBlocks(c, firstRegion(page)+i, &record)
		}
	}
	return c, nil
}

func (r *chunkReader) useFile(c *Chunk, f vfs.File) error {
	info, err := r.config.FS.Stat(c.Path)
	if err == nil {
		r.file.File, r.file.length, c.Modified = f, info.Size(), cmp.Or(c.Modified, info.ModTime())
	}
	return err
}

// readHeader finds the layout of the file. It returns false if the creation of the chunk was interrupted.
func (r *chunkReader) readHeader(c *Chunk) (exists bool, err error) {
	f, k := &r.file, r.key
	f.readPages(1)
	// A merge renames files to a higher layer, and keeps their headers.
	h, err := decodeHeader(f.pages, r.Cluster, c.Path)
	switch {
	case errors.Is(err, ashlar.Version):
		return false, err
	case err == nil && (h.key == k || r.layer.stacked && h.key.Layer < k.Layer && h.key == Key{k.Group, h.key.Layer, k.Index}):
		f.salt, c.Size, c.Origin, c.Changed = saltOf(h.key), h.size, h.origin, max(c.Changed, h.changed)
		f.setSize(h.size)
		c.DataStart = dataStart(h.size)
		return true, nil
	case f.unreadable == 0 && !f.hadHeader() && !r.synced() && len(r.row.bounds)+len(r.doubt.cells)+len(r.doubt.undecided) == 0:
		return false, nil
	}
	r.headless, r.zeroed, f.salt = true, true, saltOf(k)
	if !f.inferLayout(r.layer.stacked && errors.Is(err, ashlar.Corrupt)) {
		return true, nil
	}
	c.DataStart, r.zeroed = dataStart(f.size), f.unreadable&1 == 0
	for region := range firstRegion(1) {
		record := f.record(region)
		r.zeroed = r.zeroed && (record.version == 0 || record.invalid)
	}
	return true, nil
}

// synced reports whether the file has no unsynced writes. It then has no data that its records omit.
func (r *chunkReader) synced() bool { return !r.doubt.dirty && !r.doubt.suspect }

// addBlocks adds the blocks of a region to a chunk.
func (r *chunkReader) addBlocks(c *Chunk, region int, record *record) {
	for i, b := range record.blocks {
		number := region*regionBlocks + i
		switch {
		case b.State == Absent && region < r.file.regions() && slices.ContainsFunc(r.doubt.undecided, func(u blockRange) bool { return u.has(number) }):
			b.State = Lost
		case b.State == Absent:
			continue
		case b.State == Cold && c.Stripe.IsZero(), b.State == Data && c.DataStart == 0:
			b.State = Lost
		case r.headless: // no write tears a header
		case b.State == Data, record.garbled && !r.doubt.unresolved:
			b.Torn = r.mayBeTorn(number)
		}
		c.Blocks = append(append(c.Blocks, make([]Block, number-len(c.Blocks))...), b)
	}
}

// mayBeTorn reports whether a write to a block may have been interrupted.
func (r *chunkReader) mayBeTorn(number int) bool {
	// A merge writes nothing that shows into the layer that it removes.
	return r.doubt.torn.has(number) && !r.layer.Tombstone || slices.ContainsFunc(r.doubt.interrupted, func(w write) bool {
		// The process can have been killed before the write reached the file.
		start := w.Off % blockSize
		return w.overlaps(number*blockSize, blockSize) &&
			(w.firstSum == 0 || w.firstSum == checksum.Of(r.file.block(int(w.Off / blockSize))[start:start+min(w.Len, blockSize-start)]))
	})
}
