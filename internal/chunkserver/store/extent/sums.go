package extent

import (
	"encoding/binary"
	"math"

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

// fingerprintTag is the top of a hash that is a fingerprint. The bits below it are the 16-bit hash and the CRC-32C.
const fingerprintTag = 1 << 48

// AppendFingerprint appends the checksums that a release up to 0.15.0 has stored for a block. They take the
// place of its hash. short is 0 if the block is older than 0.12.0.
func (s Sums) AppendFingerprint(crc uint32, short uint16) Sums {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(s, crc), fingerprintTag|uint64(short)<<32|uint64(crc))
}

// HasHash reports whether a whole block has a hash or fingerprint.
func HasHash(block []byte, hash uint64) bool {
	if short := uint16(hash >> 32); hash/fingerprintTag == 1 && checksum.Of(block) == uint32(hash) {
		return short == 0 || short == uint16(checksum.IEEE(block)%math.MaxUint16)+1
	}
	return HashBlock(block) == hash
}

// Identifies reports whether a hash can tell a block from its other versions. A CRC alone cannot.
func Identifies(hash uint64) bool { return hash != 0 && hash>>32 != fingerprintTag>>32 }

// Digest returns the XXH3-128 of encoded extents, by which replicas compare them.
func Digest(encoded []byte) [16]byte { return xxh3.Hash128(encoded).Bytes() }

// Len returns the number of blocks.
func (s Sums) Len() int { return len(s) / SumSize }

// Slice returns the checksums of n blocks.
func (s Sums) Slice(first, n int) Sums { return s[first*SumSize:][: n*SumSize : n*SumSize] }

// CRC returns the CRC-32C of a block.
func (s Sums) CRC(i int) uint32 { return binary.LittleEndian.Uint32(s[i*SumSize:]) }

// BlockHash returns the XXH3-64 of a block, or its fingerprint.
func (s Sums) BlockHash(i int) uint64 { return binary.LittleEndian.Uint64(s[i*SumSize+4:]) }

// Matches reports whether block i of blocks has the right hash.
func (s Sums) Matches(i int, blocks []byte) bool {
	return HasHash(blocks[i*BlockSize:][:BlockSize], s.BlockHash(i))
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
