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
	// headless says that the header is damaged, and zeroed that nothing shows whether its blank records are.
	headless, zeroed bool
}

func (r *chunkReader) read() (*Chunk, error) {
	c := &Chunk{Path: path.Join(r.config.Dir, r.key.path()), Changed: r.row.changed}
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

// readPage returns the records in a page of the file, after checking them against their bound and the data.
func (r *chunkReader) readPage(page int) []record {
	first := firstRegion(page)
	if page >= len(r.row.bounds) && !r.headless && r.synced() && r.file.isUnused(page) {
		return nil // most pages of a small file
	}
	records, want := make([]record, min(firstRegion(page+1), regionsMax)-first), bound{}
	for i := range records {
		records[i] = r.file.record(first + i)
	}
	if page < len(r.row.bounds) {
		want = r.row.bounds[page]
	}
	for _, c := range r.doubt.cells {
		if c.page == page {
			want = want.raised(c.expected(records))
		}
	}
	// The bound does not show which record is outdated, so all are lost then.
	stale := !want.isMetBy(records)
	for i := range records[:max(0, min(len(records), r.file.regions()-first))] {
		stale = !r.check(first+i, &records[i], want.written>>i&1 != 0) || stale
	}
	for i := range records {
		if stale && (records[i].version != 0 || want.written>>i&1 != 0) {
			records[i].lose()
		}
	}
	return records
}

// raised returns the higher of two bounds. A sum of 0 is unknown.
func (b bound) raised(other bound) bound {
	if other.written != 0 && other.versions != 0 && (b.written == 0 || int32(other.versions-b.versions) > 0) {
		b.versions = other.versions
	}
	b.written |= other.written
	return b
}

func (b bound) isMetBy(records []record) bool {
	var found bound
	for i, r := range records {
		if found.versions += r.version; r.version != 0 {
			found.written |= 1 << i
		}
	}
	// The version of an invalid record is unknown, and explains a lower sum.
	return b.written&^found.written == 0 && (b.written == 0 || int32(b.versions-found.versions) <= 0 || slices.ContainsFunc(records, func(r record) bool { return r.invalid }))
}

// check corrects a record by the catalog and the data. It returns false if the record shows that its page is outdated.
func (r *chunkReader) check(region int, record *record, listed bool) (current bool) {
	f := &r.file
	exact := !r.row.partial && len(r.row.bounds) > 0 && r.key.Group < r.surveyedBelow
	if record.version == 0 && r.zeroed {
		record.lose()
	}
	switch {
	case record.invalid:
		if exact && !listed && !f.hasData(region) {
			*record = blank
		}
	case record.version == 0:
		return r.checkBlank(region, record)
	case exact && !listed: // it is from a file that a truncation has removed
		return !slices.ContainsFunc(record.blocks[:], func(b Block) bool { return b.State == Data }) || f.hasData(region) || f.endsIn(region)
	case r.row.partial && r.row.unread && r.synced(): // without a bound, only the data can show that a record is outdated
		for i, b := range record.blocks {
			if (b.State == Absent || b.State == Zero) && (f.reference.outdates(region, record) || f.hasBytes(blockRange{region*regionBlocks + i, 1})) {
				record.blocks[i] = Block{State: Lost}
			}
		}
	}
	return true
}

// checkBlank is check for a blank record. Data under it shows that it was zeroed, unless a crash has left that data.
func (r *chunkReader) checkBlank(region int, record *record) (current bool) {
	// Older releases could store bounds as exact that lack records.
	complete := !r.row.partial && !r.headless
	if complete && r.key.Group < r.surveyedBelow || !r.file.hasData(region) && (!r.row.unread || !r.file.endsIn(region)) {
		return true
	}
	interrupted := !r.doubt.suspect && slices.ContainsFunc(r.doubt.interrupted, func(w write) bool { return w.overlaps(region*regionSize, regionSize) })
	if r.synced() || r.headless || r.row.unread && !interrupted {
		record.lose()
	}
	return !r.synced() || complete
}

func (w *write) overlaps(offset, n int) bool {
	return int(w.Off) < offset+n && offset < int(w.Off)+int(w.Len)
}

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
