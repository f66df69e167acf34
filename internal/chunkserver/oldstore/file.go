package oldstore

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// chunkFile reads the file of a chunk.
type chunkFile struct {
	// File is nil if the file is missing.
	vfs.File
	length int64
	// pages has the header and the records. unreadable has a bit for each page that has failed.
	pages      []byte
	unreadable uint64

	// size is the chunk's size, or at least one with the same layout.
	size uint32
	// A valid record has the mismatch offset with this salt.
	salt, offset uint32
	reference    reference
	buffer       []byte
}

// readPages reads the pages before an end that it lacks.
func (f *chunkFile) readPages(end int) {
	first := len(f.pages) / pageSize
	if first >= end {
		return
	}
	f.pages = append(f.pages, make([]byte, (end-first)*pageSize)...)
	if start, b := int64(first)*pageSize, f.pages[first*pageSize:]; f.File != nil && (f.isHole(start, len(b)) || readAt(f, b, start) == nil) {
		return
	}
	for page := first; page < end; page++ {
		if f.File == nil || readAt(f, f.pages[page*pageSize:][:pageSize], int64(page)*pageSize) != nil {
			f.unreadable |= 1 << page
		}
	}
}

// setSize sets the layout, and reads the records and the reference.
func (f *chunkFile) setSize(size uint32) {
	f.size = size
	f.readPages(pageOf(f.regions()-1) + 1)
	// A reference usually has one page, so the other one may be unreadable.
	b, _ := f.read(dataStart(size)-referenceSize, referenceSize)
	f.reference = decodeReference(b)
}

func (f *chunkFile) regions() int { return int(f.size / regionSize) }

// read returns bytes that are valid until the next call, with zeros for unreadable pages.
func (f *chunkFile) read(offset int64, n int) (b []byte, ok bool) {
	f.buffer = slices.Grow(f.buffer[:0], n)[:n]
	if clear(f.buffer); f.isHole(offset, n) {
		return f.buffer, true
	}
	return f.buffer, vfs.ReadPages(f.buffer, func(p []byte, skip int) error { return readAt(f, p, offset+int64(skip)) })
}

func (f *chunkFile) block(number int) []byte {
	b, _ := f.read(dataStart(f.size)+int64(number)*blockSize, blockSize)
	return b
}

// hasBytes reports whether some blocks are unreadable, or have anything but zeros.
func (f *chunkFile) hasBytes(r blockRange) bool {
	start, n := dataStart(f.size)+int64(r.first)*blockSize, r.count*blockSize
	if f.isHole(start, n) {
		return false
	}
	b, ok := f.read(start, n)
	return !ok || !isZero(b)
}

// isHole reports whether a range is known to read as zeros. A read would fill the page cache with them.
func (f *chunkFile) isHole(offset int64, n int) bool {
	if offset >= f.length {
		return true
	}
	next, err := f.HoleEnd(offset)
	return err == nil && next >= min(offset+int64(n), f.length)
}

// isUnused reports whether a page has no records, and the file no data for them.
func (f *chunkFile) isUnused(page int) bool {
	return f.unreadable>>page&1 == 0 && isZero(f.pages[page*pageSize:][:pageSize]) && f.reference.stripe.IsZero() &&
		f.length <= dataStart(f.size)+int64(firstRegion(page))*regionSize
}

// hasData reports whether the file or its reference shows that a region had data.
func (f *chunkFile) hasData(region int) bool {
	return f.reference.wasReleased(region) || f.hasBytes(blockRange{region * regionBlocks, regionBlocks})
}

// endsIn reports whether the file's last byte is allocated, and in a region. That region was written even if it has only zeros.
func (f *chunkFile) endsIn(region int) bool {
	if start := dataStart(f.size) + int64(region)*regionSize; f.length <= start || f.length > start+regionSize {
		return false
	}
	end, err := f.DataEnd(f.length - 1)
	return err == nil && end >= f.length
}

// hadHeader reports whether the first page was ever written. A new chunk gets its data first, which leaves a hole there.
func (f *chunkFile) hadHeader() bool {
	end, err := f.DataEnd(0)
	return !isZero(f.pages[:128]) || err == nil && end > 0 && end < regionSize
}

func (f *chunkFile) stored(region int) []byte {
	return f.pages[recordsStart+region*recordSize:][:recordSize]
}

// record returns the record of a region. Those beyond the chunk's size are blank.
func (f *chunkFile) record(region int) (r record) {
	switch {
	case region >= f.regions():
	case f.unreadable>>pageOf(region)&1 != 0:
		r.lose()
	case isZero(f.stored(region)):
	case mismatch(f.stored(region), f.salt, region) != f.offset:
		r.lose()
		r.garbled = true
	default:
		r = decodeRecord(f.stored(region))
	}
	return r
}

// inferLayout finds the layout of a file without a header, from a reference or from a block that matches its
// record. With renamed, that also shows the salt. If it fails, it takes the largest layout, which omits no region.
func (f *chunkFile) inferLayout(renamed bool) (found bool) {
	salt := f.salt
	f.readPages(pagesMax)
	for region := range regionsMax {
		renamed = renamed && mismatch(f.stored(region), salt, region) != 0
	}
	for _, size := range layouts {
		f.setSize(size)
		found = f.findSalt(renamed)
		// The records of a larger chunk show that equal bytes have matched at the wrong offset.
		for region := f.regions(); found && region < regionsMax; region++ {
			found = mismatch(f.stored(region), f.salt, region) != f.offset
		}
		if found {
			return true
		}
		f.salt, f.offset = salt, 0
	}
	f.setSize(ashlar.ChunkSizeMax)
	return false
}

// findSalt reports whether the present layout explains the file.
func (f *chunkFile) findSalt(renamed bool) bool {
	if !f.reference.stripe.IsZero() && (renamed || f.reference.salt == f.salt) {
		f.salt = f.reference.salt
		return true
	}
	for region := range f.regions() {
		b := f.stored(region)
		offset, r := mismatch(b, f.salt, region), decodeRecord(b)
		i := slices.IndexFunc(r.blocks[:], func(b Block) bool { return b.State == Data && b.CRC != checksum.Zero })
		if i >= 0 && r.blocks[i].Matches(f.block(region*regionBlocks+i)) && (offset == 0 || renamed && f.confirmsOffset(region, &r)) {
			f.offset = offset
			return true
		}
	}
	return false
}

// confirmsOffset reports whether a record whose checksum cannot be verified describes its region exactly.
func (f *chunkFile) confirmsOffset(region int, r *record) bool {
	for i, b := range r.blocks {
		if data := f.block(region*regionBlocks + i); !b.Matches(data) && (b.Known || b.State == Lost || !isZero(data)) {
			return false
		}
	}
	return true
}
