package extent

import (
	"bytes"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
)

// The first field of an extent is its kind, and says where its checksums are.
const (
	kindMask = 7
	withSums = 1 << 3
	withRef  = 1 << 4
)

// Append appends the encoded version.
func (v Version) Append(b []byte) []byte {
	return coding.AppendUints(coding.AppendFixed(b, v.Nonce), uint64(v.Epoch), v.Op)
}

// ReadVersion decodes a version.
func ReadVersion(r *coding.Reader) Version {
	return Version{Nonce: r.Fixed(), Epoch: ashlar.Epoch(r.Uint()), Op: r.Uint()}
}

// Append appends the encoded extent without its End, which the index has in the key. The checksums come last.
func (e *Extent) Append(b []byte) []byte {
	flags := uint64(e.Kind) | coding.Flag(len(e.Sums) > 0)*withSums | coding.Flag(e.Ref.Blocks > 0)*withRef
	b = coding.AppendUints(b, flags, e.End-e.Start, uint64(e.Pad), uint64(e.Time))
	b = e.Version.Append(b)
	if !e.HasSums() {
		return b
	}
	if b = coding.AppendUints(b, e.Segment); e.Kind == Cold {
		b = coding.AppendBytes(b, e.Stripe)
	} else {
		b = coding.AppendUints(b, e.Offset/BlockSize)
	}
	if len(e.Sums) > 0 {
		return append(b, e.Sums...)
	}
	b = coding.AppendUints(b, uint64(e.Ref.Offset), uint64(e.Ref.Blocks), uint64(e.Ref.Skip))
	return coding.AppendFixed(b, e.Ref.Hash)
}

// Read decodes an extent that has the given end. The result does not share the reader's memory.
func Read(r *coding.Reader, end uint64) Extent {
	flags := r.UintUpTo(withRef | kindMask)
	e := Extent{Kind: Kind(flags & kindMask), Start: end - r.UintUpTo(end), End: end}
	e.Pad, e.Time, e.Version = uint16(r.UintUpTo(BlockSize-1)), uint32(r.UintUpTo(math.MaxUint32)), ReadVersion(r)
	r.Require(e.Kind <= Erased && e.Start < e.End && e.End <= Endless)
	if flags&(withSums|withRef) == 0 {
		r.Require(e.Kind != Data && e.Kind != Cold)
		return e
	}
	valid := e.Kind != Zero && e.Kind != Erased && e.Start%BlockSize == 0 && e.End-e.Start <= DataMax
	if r.Require(valid); !valid {
		return Extent{}
	}
	if e.Segment = r.Uint(); e.Kind == Cold {
		e.Stripe = string(r.Bytes())
	} else {
		e.Offset = r.UintUpTo(math.MaxUint32) * BlockSize
	}
	if flags&withSums != 0 {
		e.Sums = bytes.Clone(r.Take(e.Blocks() * SumSize))
		return e
	}
	const blocksMax = DataMax / BlockSize
	e.Ref = Ref{Offset: uint32(r.UintUpTo(math.MaxUint32)), Blocks: uint16(r.UintUpTo(blocksMax)), Skip: uint16(r.UintUpTo(blocksMax)), Hash: r.Fixed()}
	r.Require(int(e.Ref.Skip)+e.Blocks() <= int(e.Ref.Blocks))
	return e
}
