package segment

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// FirstAdopted is the lowest number of a segment that is the chunk file of a release up to 0.15.0. Such a
// segment keeps its name and its layout, and never grows.
const FirstAdopted = 1 << 48

// A chunk file has one record with the checksums of each 16 blocks (docs/internals/format/chunk.md).
const (
	recordsStart = 1152
	recordSize   = 128
	recordBlocks = 16
	shortHashes  = 92 // the offset in a record
)

// Location says where a segment has its blocks.
type Location struct {
	Name string
	// DataStart is the offset of the first block in the file.
	DataStart uint64
}

// readBlocks reads whole blocks. A chunk file can end inside its last block.
func (f *file) readBlocks(p []byte, offset uint64) error {
	n, err := f.ReadAt(p, int64(f.dataStart+offset))
	if f.number >= FirstAdopted && errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}

// readRecords returns the checksums that a reference locates in a chunk file, or nil if they are damaged.
func (f *file) readRecords(ref extent.Ref) (sums extent.Sums) {
	skip := int(ref.Offset % recordBlocks)
	records := make([]byte, (skip+int(ref.Blocks)+recordBlocks-1)/recordBlocks*recordSize)
	if _, err := f.ReadAt(records, recordsStart+int64(ref.Offset/recordBlocks)*recordSize); err != nil {
		return nil
	}
	for b := skip; b < skip+int(ref.Blocks); b++ {
		record, i := records[b/recordBlocks*recordSize:], b%recordBlocks
		sums = sums.AppendFingerprint(binary.LittleEndian.Uint32(record[4*i:]), binary.LittleEndian.Uint16(record[shortHashes+2*i:]))
	}
	if sums.Hash() != ref.Hash {
		return nil
	}
	return sums
}
