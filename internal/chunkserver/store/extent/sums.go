package extent

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// SumSize is the size of one block's checksums, in bytes.
const SumSize = 12

// Sums is the checksums of consecutive blocks, in their stored form. Each block has a CRC-32C, which
// clients verify, and an XXH3-64, which the store verifies. A CRC cannot do both: all blocks that end
// with their own CRC have the same one.
type Sums []byte

// Sum returns the checksums of whole blocks. crcs has the CRCs of the first blocks, as far as they are known.
func Sum(blocks []byte, crcs []uint32) Sums {
	s := make(Sums, 0, len(blocks)/BlockSize*SumSize)
	for i := range len(blocks) / BlockSize {
		block := blocks[i*BlockSize:][:BlockSize]
		if i < len(crcs) {
			s = binary.LittleEndian.AppendUint32(s, crcs[i])
		} else {
			s = binary.LittleEndian.AppendUint32(s, checksum.Of(block))
		}
		s = binary.LittleEndian.AppendUint64(s, HashBlock(block))
	}
	return s
}

// HashBlock returns the hash of a whole block.
func HashBlock(block []byte) uint64 { return xxh3.Hash(block) }

// Digest returns the XXH3-128 of encoded extents, by which replicas compare them.
func Digest(encoded []byte) [16]byte { return xxh3.Hash128(encoded).Bytes() }

// Len returns the number of blocks.
func (s Sums) Len() int { return len(s) / SumSize }

// Slice returns the checksums of n blocks.
func (s Sums) Slice(first, n int) Sums { return s[first*SumSize:][: n*SumSize : n*SumSize] }

// CRC returns the CRC-32C of a block.
func (s Sums) CRC(i int) uint32 { return binary.LittleEndian.Uint32(s[i*SumSize:]) }

// BlockHash returns the XXH3-64 of a block.
func (s Sums) BlockHash(i int) uint64 { return binary.LittleEndian.Uint64(s[i*SumSize+4:]) }

// Matches reports whether block i of blocks has the right hash.
func (s Sums) Matches(i int, blocks []byte) bool {
	return HashBlock(blocks[i*BlockSize:][:BlockSize]) == s.BlockHash(i)
}

// MatchAll reports whether all blocks have the right hashes.
func (s Sums) MatchAll(blocks []byte) bool {
	for i := range s.Len() {
		if !s.Matches(i, blocks) {
			return false
		}
	}
	return true
}

// Hash returns the hash of the list, for a Ref.
func (s Sums) Hash() uint64 { return xxh3.Hash(s) }
