package chunkstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// The file "marks" is a journal with the magic "ASHLMARK" (docs/internals/format/disk.md). Its first
// body has kind 1, 3 zero bytes, and the text of Disk.memory. The others have 32 bytes:
//
//	 0  kind      u8: 2 dirty chunk, 3 range of layers, 4 suspect chunk, 5 no longer suspect
//	 1  flags     u8
//	 2  reserved  2 bytes, zero
//	 4  group     u32   (2, 4, 5)
//	 8  layer     u64   (2, 4, 5), first layer (3)
//	16  value     u64   extents (2, 4), last layer, included (3)
//	24  index     u32   (2, 4, 5)
//	28  source    u32   (4 with flagSource or flagUndecided)
//
// A record of kind 5 for group 0, which no chunk has, says that the catalog with the ID "layer" has
// synced its log up to the frame "value". Releases before 0.9.0 ignore it. One for layer 0 and an index
// above 0 names an up-to-date replica (uptodate.go). Releases before 0.14.0 ignore it.
const (
	markBoot      = 1
	markChunk     = 2
	markLayers    = 3
	markSuspect   = 4
	markUnsuspect = 5

	markBytes = 32
	marksName = "marks"
	bootIDMax = 256
)

// No flag extends what a record covers. Releases before 0.12.0 can therefore ignore the flags.
const (
	// flagNarrow limits the mark of a chunk to its extents, and a range mark to new chunks.
	flagNarrow = 1 << iota
	// flagExpired ends the mark of a chunk or of a range.
	flagExpired
	// flagNotTorn says that no write to the suspect extents was interrupted.
	flagNotTorn
	// flagFrozen says that the suspect extents lack no write of a client (frozen.go).
	flagFrozen
	// flagSource sets or clears the source of a suspect chunk (SetSource).
	flagSource
	// flagUndecided adds an undecided range to a suspect chunk. The value names no extents, and has the epoch
	// from bit 16 on. The field source has the first block and the number of blocks, as two u16.
	flagUndecided
)

var marksMagic = header.Magic([]byte("ASHLMARK"))

// mark is one record of the journal.
type mark struct {
	kind, flags byte
	key         Key
	value       uint64
	source      ashlar.DiskID
	boot        string
}

func (m *mark) encode() []byte {
	if m.kind == markBoot {
		return append([]byte{markBoot, 0, 0, 0}, m.boot...)
	}
	b := make([]byte, markBytes)
	b[0], b[1] = m.kind, m.flags
	binary.LittleEndian.PutUint32(b[4:], uint32(m.key.Group))
	binary.LittleEndian.PutUint64(b[8:], uint64(m.key.Layer))
	binary.LittleEndian.PutUint64(b[16:], m.value)
	binary.LittleEndian.PutUint32(b[24:], m.key.Index)
	binary.LittleEndian.PutUint32(b[28:], uint32(m.source))
	return b
}

func decodeMark(b []byte) (mark, error) {
	if len(b) < 4 {
		return mark{}, errors.New("a record in the journal of unsynced chunks is truncated")
	}
	m := mark{kind: b[0]}
	switch m.kind {
	case markBoot:
		if len(b) > 4+bootIDMax {
			return m, fmt.Errorf("the journal of unsynced chunks has a boot ID of %d bytes, which is too long", len(b)-4)
		}
		m.boot = string(b[4:])
		return m, nil
	case markChunk, markLayers, markSuspect, markUnsuspect:
		if len(b) != markBytes {
			return m, fmt.Errorf("a record in the journal of unsynced chunks has an invalid length of %d bytes", len(b))
		}
		m.key.Group = ashlar.PGID(binary.LittleEndian.Uint32(b[4:]))
		m.key.Layer = ashlar.LayerID(binary.LittleEndian.Uint64(b[8:]))
		m.flags, m.value = b[1], binary.LittleEndian.Uint64(b[16:])
		m.key.Index = binary.LittleEndian.Uint32(b[24:])
		m.source = ashlar.DiskID(binary.LittleEndian.Uint32(b[28:]))
		return m, nil
	}
	return m, fmt.Errorf("a record in the journal of unsynced chunks has the unknown kind %d", m.kind)
}

func (m *mark) extents() extents {
	if m.flags&flagNarrow == 0 {
		return allExtents
	}
	return extents(m.value) & allExtents
}

func encodeChunkMark(kind, flags byte, k Key, x extents) []byte {
	return (&mark{kind: kind, flags: flagNarrow | flags, key: k, value: uint64(x)}).encode()
}

func encodeSourceMark(k Key, source ashlar.DiskID) []byte {
	return (&mark{kind: markSuspect, flags: flagNarrow | flagSource, key: k, source: source}).encode()
}

func encodeUndecidedMark(k Key, r undecidedRange) []byte {
	blocks := r.Off/block | r.Len/block<<16
	return (&mark{kind: markSuspect, flags: flagNarrow | flagUndecided, key: k, value: uint64(r.since) << 16, source: ashlar.DiskID(blocks)}).encode()
}

func (m *mark) undecided() undecidedRanges {
	if m.flags&flagUndecided == 0 {
		return nil
	}
	blocks := uint32(m.source)
	return undecidedRanges{{Region{blocks & math.MaxUint16 * block, blocks >> 16 * block}, ashlar.Epoch(m.value >> 16)}}
}

func encodeRangeMark(flags byte, first ashlar.LayerID) []byte {
	return (&mark{kind: markLayers, flags: flagNarrow | flags, key: Key{Layer: first}, value: uint64(first + markGrain - 1)}).encode()
}

// loadedMarks is what the journal held when the disk was opened.
type loadedMarks struct {
	memory string // of markBoot
	chunks map[Key]extents
	ranges []layerRange
	// blanket says that the ranges cover all their chunks, and not only the new ones.
	blanket    bool
	suspects   map[Key]suspicion
	upToDate   map[Key]ashlar.Epoch
	synced     []mark
	uncompared uncomparedDisks
	damaged    bool // marks are missing
	catalog    mark // the last one about the catalog
}

// catalogFrame returns a frame that the log of a catalog must have, or 0.
func (l *loadedMarks) catalogFrame(id uint64) uint32 {
	if uint64(l.catalog.key.Layer) != id {
		return 0
	}
	return uint32(l.catalog.value)
}

func readMarks(bodies [][]byte, damaged bool) (*loadedMarks, error) {
	l := &loadedMarks{chunks: map[Key]extents{}, suspects: map[Key]suspicion{}, upToDate: map[Key]ashlar.Epoch{}, uncompared: uncomparedDisks{}, damaged: damaged}
	for _, b := range bodies {
		m, err := decodeMark(b)
		if err != nil {
			return nil, err
		}
		l.apply(&m)
	}
	if damaged { // anything may be dirty
		l.apply(&mark{kind: markLayers, value: math.MaxUint64})
	}
	return l, nil
}

func (l *loadedMarks) apply(m *mark) {
	expired := m.flags&flagExpired != 0
	switch m.kind {
	case markBoot: // the same frame repeats the marks that still count
		l.memory, l.ranges, l.blanket = m.boot, nil, false
		clear(l.chunks)
	case markChunk:
		if expired {
			delete(l.chunks, m.key)
		} else {
			l.chunks[m.key] = m.extents()
		}
	case markLayers:
		r := layerRange{m.key.Layer, ashlar.LayerID(m.value)}
		if expired {
			l.ranges = slices.DeleteFunc(l.ranges, func(o layerRange) bool { return o == r })
		} else {
			l.ranges = append(l.ranges, r)
		}
		l.blanket = l.blanket || m.flags&flagNarrow == 0
	case markSuspect:
		s := suspicion{data: m.extents(), frozen: m.flags&flagFrozen != 0, undecided: m.undecided()}
		if m.flags&flagNotTorn == 0 {
			s.torn = s.data
		}
		if s = l.suspects[m.key].plus(s); m.flags&flagSource != 0 {
			s.source = m.source
		}
		l.suspects[m.key] = s
	case markUnsuspect:
		delete(l.suspects, m.key)
		if m.key.Group == 0 {
			l.catalog = *m
		} else if m.key.Layer == 0 && m.key.Index != 0 || m.key.Layer == rescuedLayer {
			l.upToDate[m.key] = ashlar.Epoch(m.value)
		} else if m.key.Layer == syncedEpochLayer {
			l.synced = append(l.synced, *m)
		} else if m.key.Layer == uncomparedLayer {
			l.uncompared.set(m.key.Group, ashlar.DiskID(m.key.Index), m.value != 0)
		}
	}
}
