package store

import (
	"fmt"
	"io/fs"
	"math"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

// adoptionCost is the work of a checkpoint for a chunk file, besides that for its extents.
const adoptionCost = 2

// ChunkFile describes the file of a chunk that a release up to 0.15.0 has written.
type ChunkFile struct {
	// Location has a name within the store's directory. That is empty if the file is missing or unusable.
	segment.Location
	Chunk   uint32
	Version extent.Version
	// Stripe has the Cold extents.
	Stripe string
	// Extents are whole blocks, up to 1 MiB each. They need a range and a kind, and may have padding.
	// Data and Cold extents need the fingerprints that the file's records have, as their Sums.
	Extents extent.List
}

// adoption is a ChunkFile whose extents have their addresses.
type adoption struct {
	ChunkFile
	time uint32
}

// Adopt puts the extents of a chunk file into a layer, without reading or changing the file. The file and its
// name must be durable. It is a segment from then on, which the store changes, and removes when it is empty.
func (t *Txn) Adopt(layer ashlar.LayerID, f ChunkFile) {
	a := &adoption{f, t.Time}
	a.Extents = nil
	for _, e := range f.Extents {
		if !a.add(extent.Extent{Start: e.Start, End: e.End, Kind: e.Kind, Pad: e.Pad}, e.Sums.Hash()) || hasFingerprints(e.Kind) && e.Sums.Len() != e.Blocks() {
			t.fail(fmt.Errorf("cannot adopt the range [%d, %d) of the file %q: it is out of order, not whole blocks of the chunk, too long, or lacks its checksums or stripe", e.Start, e.End, f.Name))
			return
		}
	}
	if !a.hasValidName() {
		t.fail(fmt.Errorf("cannot adopt the file %q: the name must be relative to the store's directory", f.Name))
	}
	t.ops = append(t.ops, op{kind: opAdopt, layer: layer, adoption: a})
}

func hasFingerprints(k extent.Kind) bool { return k == extent.Data || k == extent.Cold }

func (a *adoption) hasValidName() bool { return a.Name == "" || fs.ValidPath(a.Name) }

// add completes an extent and appends it. It returns false if the extent is invalid.
func (a *adoption) add(e extent.Extent, hash uint64) bool {
	if !extent.WithinChunk(e.Start, e.End) || extent.Chunk(e.Start) != a.Chunk || e.Start < a.Extents.End() || e.Size() > extent.DataMax ||
		e.Kind > extent.Missing || e.Pad >= extent.BlockSize || hasFingerprints(e.Kind) && a.Name == "" || e.Kind == extent.Cold && a.Stripe == "" {
		return false
	}
	offset := e.Start - extent.Position(a.Chunk, 0)
	if e.Version, e.Time = a.Version, a.time; e.Kind != extent.Zero && a.Name != "" {
		e.Offset, e.Ref = offset, extent.Ref{Offset: uint32(offset / extent.BlockSize), Blocks: uint16(e.Blocks())}
	}
	if hasFingerprints(e.Kind) {
		e.Ref.Hash = hash
	}
	if e.Kind == extent.Cold {
		e.Offset, e.Stripe = 0, a.Stripe
	}
	a.Extents = append(a.Extents, e)
	return true
}

// size returns an upper bound for the size of the encoding. Even a chunk with an extent for each block fits into one record.
func (a *adoption) size() uint64 {
	const extentMax = 14
	return uint64(len(a.Name) + len(a.Stripe) + extentMax*len(a.Extents))
}

func (a *adoption) append(b []byte) []byte {
	b = coding.AppendUints(coding.AppendBytes(b, a.Name), a.DataStart, uint64(a.Chunk), uint64(a.time))
	b = coding.AppendUints(coding.AppendBytes(a.Version.Append(b), a.Stripe), uint64(len(a.Extents)))
	end := extent.Position(a.Chunk, 0)
	for _, e := range a.Extents {
		b = coding.AppendUints(b, (e.Start-end)/extent.BlockSize, uint64(e.Blocks()), uint64(e.Pad)<<2|uint64(e.Kind))
		if end = e.End; hasFingerprints(e.Kind) {
			b = coding.AppendFixed(b, e.Ref.Hash)
		}
	}
	return b
}

func readAdoption(r *coding.Reader) *adoption {
	const blocksMax = ashlar.ChunkSizeMax / extent.BlockSize
	a := new(adoption)
	a.Name, a.DataStart, a.Chunk, a.time = string(r.Bytes()), r.UintUpTo(math.MaxUint32), uint32(r.UintUpTo(math.MaxUint32)), uint32(r.UintUpTo(math.MaxUint32))
	a.Version, a.Stripe = extent.ReadVersion(r), string(r.Bytes())
	r.Require(a.hasValidName())
	end := extent.Position(a.Chunk, 0)
	for range r.Count() {
		start := end + r.UintUpTo(blocksMax)*extent.BlockSize
		end = start + r.UintUpTo(blocksMax)*extent.BlockSize
		padAndKind, hash := r.UintUpTo(4*extent.BlockSize), uint64(0)
		e := extent.Extent{Start: start, End: end, Pad: uint16(padAndKind >> 2), Kind: extent.Kind(padAndKind & 3)}
		if hasFingerprints(e.Kind) {
			hash = r.Fixed()
		}
		r.Require(a.add(e, hash))
	}
	return a
}

// adopt gives a chunk file the number of a segment, and adds its extents. A replay can choose another
// number, because only the next checkpoint stores it.
func (p *plan) adopt(layer ashlar.LayerID, a *adoption) error {
	number := segment.FirstAdopted + p.s.newSerial()
	if a.Name != "" {
		p.adopted = append(p.adopted, adoptedFile{number, a})
	}
	for i := range a.Extents {
		e := &a.Extents[i]
		if e.HasSums() {
			e.Segment = number
		}
		if err := p.addExtent(layer, e); err != nil {
			return err
		}
	}
	return nil
}

type adoptedFile struct {
	number uint64
	*adoption
}

// locate returns the location of an adopted file.
func (s *Store) locate(number uint64) (l segment.Location, err error) {
	s.memtables(func(m *memtable) {
		if a := m.adopted[number]; a != nil {
			l = a.Location
		}
	})
	if l.Name == "" {
		row, err := s.index.Segment(number)
		if err != nil {
			return l, err
		}
		l = row.Adopted
	}
	if l.Name == "" {
		return l, fs.ErrNotExist
	}
	l.Name = path.Join(s.dir, l.Name)
	return l, nil
}
