package oldstore

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// The layout of a chunk file.
const (
	pageSize     = 4096
	recordsStart = 1152
	recordSize   = 128
	blockSize    = ashlar.BlockSize
	regionSize   = ashlar.RegionSize
	regionBlocks = regionSize / blockSize
	regionsMax   = ashlar.ChunkSizeMax / regionSize
	pagesMax     = (recordsStart + regionsMax*recordSize + pageSize - 1) / pageSize
)

// State says what a chunk has in a block.
type State uint8

// The first four values are stored.
const (
	// Absent blocks show the parent layer.
	Absent State = iota
	// Data is in the chunk's file. It is damaged unless it matches its fingerprint.
	Data
	// Zero blocks read as zeros.
	Zero
	// Lost blocks must fail to read. The file may have damaged or older bytes.
	Lost
	// Cold is like Data, but in the chunk's stripe.
	Cold
)

// Block describes a block of a chunk.
type Block struct {
	State State
	// Known says that CRC and Hash are the fingerprint of the content. A Lost block may have one.
	Known bool
	CRC   uint32
	// Hash is 0 if a release before 0.12.0 wrote the block.
	Hash uint16
	// Torn says that an interrupted write can explain why the block is Lost, or does not match its fingerprint.
	// The file then has the bytes from before that write, from after it, or some of both.
	Torn bool
	// Fresh says that this write may have been the first over the parent layer, which then still has the earlier content.
	Fresh bool
}

// Matches reports whether a whole block has the fingerprint.
func (b Block) Matches(p []byte) bool {
	return b.Known && checksum.Of(p) == b.CRC && (b.Hash == 0 || b.Hash == uint16(checksum.IEEE(p)%math.MaxUint16)+1)
}

// record describes the blocks of a region. The zero value is a blank record.
type record struct {
	blocks [regionBlocks]Block
	// version is 0 only in a blank record.
	version uint32
	epoch   ashlar.Epoch
	// end is the position in the region after the last written byte.
	end uint32
	// invalid says that the record is lost. garbled says that its checksum is wrong, so that the data may be intact.
	invalid, garbled bool
}

var blank record

// lose makes all blocks Lost.
func (r *record) lose() {
	*r = record{version: max(r.version, 1), invalid: true}
	for i := range r.blocks {
		r.blocks[i].State = Lost
	}
}

// dataStart returns the offset of the first block in the file of a chunk.
func dataStart(chunkSize uint32) int64 {
	return (recordsStart + int64(chunkSize/regionSize)*recordSize + regionSize - 1) / regionSize * regionSize
}

// pageOf returns the page of the file that has a region's record.
func pageOf(region int) int { return (recordsStart + region*recordSize) / pageSize }

// firstRegion returns the first region whose record is in a page.
func firstRegion(page int) int { return max(page*pageSize-recordsStart, 0) / recordSize }

// saltOf returns the value from which the checksums of the records start, given the first name of their file.
func saltOf(k Key) uint32 {
	return checksum.Of(le.AppendUint32(le.AppendUint64(le.AppendUint32(nil, uint32(k.Group)), uint64(k.Layer)), k.Index))
}

// mismatch returns the difference between the stored and the expected checksum of a record. A CRC is linear,
// so a wrong salt gives the same difference in all records.
func mismatch(b []byte, salt uint32, region int) uint32 {
	return checksum.Update(salt^uint32(region)*2654435761, b[:124]) ^ le.Uint32(b[124:])
}

// decodeRecord decodes a record that is not blank, without verifying it.
func decodeRecord(b []byte) record {
	r := record{version: max(le.Uint32(b[88:]), 1), epoch: ashlar.Epoch(le.Uint64(b[72:]))}
	cut, stored, present := int(le.Uint16(b[70:])), le.Uint32(b[80:])%(1<<17), uint32(0)
	for i := range r.blocks {
		state, crc, flag := State(le.Uint32(b[64:])>>(2*i)&3), le.Uint32(b[4*i:]), le.Uint16(b[86:])>>i&1 != 0
		block := Block{State: state, Known: true, CRC: crc, Hash: le.Uint16(b[92+2*i:]), Fresh: le.Uint16(b[84:])>>i&1 != 0}
		switch {
		case state == Absent, state == Zero:
			block = Block{State: state}
		case state == Data && flag:
			block.State = Cold
		case state == Lost && cut != 0 && cut/blockSize == i: // its fingerprint is from before a truncation
			block = Block{State: Lost}
		case state == Lost && crc <= 1: // with 1, its bytes are missing or may be older
			block = Block{State: Lost, Torn: flag && crc == 0, Fresh: block.Fresh}
		case state == Lost:
			block.Torn = flag
		}
		if r.blocks[i] = block; state != Absent {
			present = uint32(i+1) * blockSize
		}
		if state == Data && uint32(i)*blockSize >= stored { // before 0.11.0, a repair could store too low an end
			r.end = present
		}
	}
	r.end = max(r.end, min(stored, present))
	return r
}
