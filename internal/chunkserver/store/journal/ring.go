package journal

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// HeaderSize is the number of bytes between a record's offset and its payload.
const HeaderSize = 36

// ring maps offsets to the two copies in the file.
type ring struct {
	file vfs.File
	Config
}

// header precedes each payload.
type header struct {
	hash     uint64 // of the other fields and the payload
	offset   uint64
	previous uint64
	flushed  uint64
	size     uint32 // of the payload
}

func (h header) end() uint64 { return h.offset + HeaderSize + uint64(h.size) }

func roundDown(n uint64) uint64 { return n &^ (PageSize - 1) }
func roundUp(n uint64) uint64   { return roundDown(n + PageSize - 1) }

// padded extends b with zeros to whole pages.
func padded(b []byte) []byte {
	return append(b, make([]byte, int(roundUp(uint64(len(b))))-len(b))...)
}

// seal returns the hash of a record from its encoded header and the hash of its payload.
func (r ring) seal(encoded []byte, payloadHash uint64) uint64 {
	return xxh3.HashSeed(encoded[8:HeaderSize], r.Seed^payloadHash)
}

// appendHeader appends a header, and returns the record's hash too.
func (r ring) appendHeader(b []byte, h header, payloadHash uint64) ([]byte, uint64) {
	start := len(b)
	for _, v := range [...]uint64{0, h.offset, h.previous, h.flushed} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	b = binary.LittleEndian.AppendUint32(b, h.size)
	hash := r.seal(b[start:], payloadHash)
	binary.LittleEndian.PutUint64(b[start:], hash)
	return b, hash
}

func decodeHeader(b []byte) header {
	le := binary.LittleEndian
	return header{le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:]), le.Uint64(b[24:]), le.Uint32(b[32:])}
}

// transfer reads or writes a range of one copy, in two parts if it wraps.
func (r ring) transfer(call func([]byte, int64) (int, error), copyIndex int, p []byte, offset uint64) error {
	for len(p) > 0 {
		at := offset % r.Size
		n := min(uint64(len(p)), r.Size-at)
		if _, err := call(p[:n], int64(uint64(copyIndex)*r.Size+at)); err != nil {
			return err
		}
		p, offset = p[n:], offset+n
	}
	return nil
}

func (r ring) write(copyIndex int, p []byte, offset uint64) error {
	return r.transfer(r.file.WriteAt, copyIndex, p, offset)
}

// ReadAt reads from one copy. The caller must verify the bytes: they can be damaged or overwritten, and
// the second copy is complete only after a flush.
func (r ring) ReadAt(copyIndex int, p []byte, offset uint64) error {
	return r.transfer(r.file.ReadAt, copyIndex, p, offset)
}
