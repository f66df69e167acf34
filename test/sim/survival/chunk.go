package survival

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file decodes chunk files as docs/internals/format/chunk.md specifies them. It does not use the
// product's decoder, so a fault of that decoder cannot hide damage.

const (
	blockSize    = 4096
	regionBlocks = 16
	regionSize   = regionBlocks * blockSize
	changedAt    = 96
	recordsStart = 1152
	recordSize   = 128
	// metadataSize covers the header and the records for the first 27 MiB. No workload writes more of a chunk.
	metadataSize = 64 << 10
	// referenceAt is the position of a reference in the 64 KiB before the data.
	referenceAt = 56 << 10

	stateAbsent = 0
	stateData   = 1
	stateLost   = 3
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// dataStart returns the offset of the first block in a chunk file.
func dataStart(chunkSize uint32) int64 {
	end := recordsStart + recordSize*int64(chunkSize/regionSize)
	return (end + regionSize - 1) / regionSize * regionSize
}

// content identifies the bytes of a block. A CRC alone does not.
type content struct {
	hash uint64
	crc  uint32
}

// record is the part of a region record that replicas have in common.
type record struct {
	sums   [regionBlocks]uint32
	hashes [regionBlocks]uint16
	states uint32
	epoch  uint64
}

func (r record) state(block int) uint32 { return r.states >> (2 * block) & 3 }

// describes reports whether a block's checksum and hash, if it has one, fit some bytes.
func (r record) describes(block int, b []byte) bool {
	hash := uint16(crc32.ChecksumIEEE(b)%0xffff + 1)
	return r.sums[block] == crc32.Checksum(b, castagnoli) && (r.hashes[block] == 0 || r.hashes[block] == hash)
}

func (r record) sameContent(other record) bool {
	return r.sums == other.sums && r.hashes == other.hashes && r.states == other.states
}

// chunkFile is the decoded content of a file.
type chunkFile struct {
	chunkSize uint32            // 0 if the header is invalid
	metadata  uint64            // a hash of the header and of all records
	records   map[int64]record  // the valid records, by region
	invalid   bool              // the header or a record is invalid
	blank     bool              // the header is all zeros, as a power loss leaves it before the first sync
	blocks    map[int64]content // the blocks that are not all zeros, by file offset

	dataAt int64          // the offset of the first block, if the header or the reference shows it
	ref    wire.StripeRef // zero if there is none, or if it is damaged
	// cold has the file offsets of the cold blocks. Until addStripeBlocks, their entries in blocks have only the CRC
	// of the record. local has the bytes in their place.
	cold  []int64
	local map[int64]content
}

func hashOf(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b) // a hash never fails
	return h.Sum64()
}

// hasChecksum reports whether b ends with the CRC-32C of its other bytes.
func hasChecksum(b []byte, seed uint32) bool {
	n := len(b) - crc32.Size
	return crc32.Update(seed, castagnoli, b[:n]) == le.Uint32(b[n:])
}

// unreadableByte fills a page that returns a read error, so that the page is judged like any wrong bytes.
// Zeros would look like a page that was never written.
const unreadableByte = 0xe1

// ReadAround reads up to the end of a file, and returns fill for each byte of an unreadable page.
func ReadAround(f io.ReaderAt, b []byte, off int64, fill byte) (done int, err error) {
	for done < len(b) && err == nil {
		var n int
		n, err = f.ReadAt(b[done:], off+int64(done))
		if done += n; errors.Is(err, syscall.EIO) {
			end := min(len(b), done+blockSize-int((off+int64(done))%blockSize))
			for err = nil; done < end; done++ {
				b[done] = fill
			}
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return done, err
}

// decoder reuses its buffer, because a simulation runs without the garbage collector.
type decoder struct{ buf [metadataSize]byte }

func (d *decoder) decode(fsys vfs.FS, name string, p place) (*chunkFile, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	c := &chunkFile{records: map[int64]record{}, blocks: map[int64]content{}}
	for off, n := int64(0), metadataSize; n == metadataSize; off += metadataSize {
		if n, err = ReadAround(f, d.buf[:], off, unreadableByte); err != nil {
			return nil, err
		}
		clear(d.buf[n:])
		if ref, ok := decodeReference(d.buf[referenceAt:]); ok && off < dataStart(ashlar.ChunkSizeMax) {
			c.ref, c.dataAt = ref, off+metadataSize
			clear(d.buf[referenceAt:])
		}
		if off == 0 {
			c.decodeMetadata(d.buf[:], p)
			continue
		}
		if off+metadataSize == c.dataAt { // a damaged reference is no block
			clear(d.buf[referenceAt:])
		}
		for at := 0; at < n; at += blockSize {
			if b := d.buf[at : at+blockSize]; [blockSize]byte(b) != [blockSize]byte{} {
				c.blocks[off+int64(at)] = content{hashOf(b), crc32.Checksum(b, castagnoli)}
			}
		}
	}
	c.addCold()
	return c, nil
}

// addCold counts the reference as metadata, and the cold blocks as intact.
func (c *chunkFile) addCold() {
	c.metadata += c.ref.ID.Nonce
	c.invalid = c.invalid || c.cold != nil && c.ref.ID.IsZero()
	for _, off := range c.cold {
		if c.local == nil {
			c.local = map[int64]content{}
		}
		if c.local[off] = c.blocks[off]; c.recordedSum(off) != crcOfZeros {
			c.blocks[off] = content{crc: c.recordedSum(off)}
		}
	}
}

func (c *chunkFile) decodeMetadata(b []byte, p place) {
	c.metadata = hashOf(b[:128])
	group, index, layer, size := b[64:68], b[68:72], b[72:80], le.Uint32(b[80:])
	if !hasChecksum(b[:64], 0) || !hasChecksum(b[64:128], 0) || size == 0 || p != (place{ashlar.PGID(le.Uint32(group)), le.Uint32(index)}) {
		c.invalid, c.blank = true, [128]byte(b) == [128]byte{}
		return
	}
	c.chunkSize, c.dataAt = size, dataStart(size)
	seed := crc32.Checksum(slices.Concat(group, layer, index), castagnoli)
	for region := range min(size/regionSize, (referenceAt-recordsStart)/recordSize) {
		raw := b[recordsStart+region*recordSize:][:recordSize]
		if [recordSize]byte(raw) == [recordSize]byte{} {
			continue
		}
		c.metadata += hashOf(raw)
		if !hasChecksum(raw, seed^2654435761*region) {
			c.invalid = true
			continue
		}
		r := record{states: le.Uint32(raw[64:]), epoch: le.Uint64(raw[72:])}
		for i := range r.sums {
			r.sums[i], r.hashes[i] = le.Uint32(raw[4*i:]), le.Uint16(raw[92+2*i:])
			if r.state(i) == stateData && le.Uint16(raw[86:])>>i&1 != 0 {
				c.cold = append(c.cold, c.dataAt+int64(region)*regionSize+int64(i)*blockSize)
			}
		}
		c.records[int64(region)] = r
	}
}

// hasRecordsOf reports whether c is a replica that has missed no change of the other file.
func (c *chunkFile) hasRecordsOf(other *chunkFile) bool {
	for region, want := range other.records {
		if got := c.records[region]; got.sums != want.sums || got.states != want.states || got.epoch < want.epoch {
			return false
		}
	}
	return !c.invalid
}

func (c *chunkFile) intact() bool { return !c.invalid && c.unreadable() == nil }

// hasContentOf reports whether c is an intact copy of the other file, from any epoch.
func (c *chunkFile) hasContentOf(other *chunkFile) bool {
	return c.intact() && maps.EqualFunc(c.records, other.records, record.sameContent) && maps.Equal(c.blocks, other.blocks)
}

// bytesImplyStates reports whether exactly the blocks of zeros are absent, and all others have data.
func (c *chunkFile) bytesImplyStates() bool {
	data := 0
	for region, r := range c.records {
		for i := range regionBlocks {
			_, stored := c.blocks[dataStart(c.chunkSize)+region*regionSize+int64(i)*blockSize]
			if stored && r.state(i) == stateData {
				data++
			} else if r.state(i) != stateAbsent {
				return false
			}
		}
	}
	return data == len(c.blocks)
}

// unreadable returns the file offsets of the blocks that are marked lost or do not match their checksums.
func (c *chunkFile) unreadable() (offsets []int64) {
	for _, region := range slices.Sorted(maps.Keys(c.records)) {
		r := c.records[region]
		for i, sum := range r.sums {
			off := dataStart(c.chunkSize) + region*regionSize + int64(i)*blockSize
			got, ok := c.blocks[off]
			if !ok {
				got.crc = crcOfZeros
			}
			if state := r.state(i); state == stateLost || state == stateData && got.crc != sum {
				offsets = append(offsets, off)
			}
		}
	}
	return offsets
}

var crcOfZeros = crc32.Checksum(make([]byte, blockSize), castagnoli)
