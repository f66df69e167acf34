package oldstore

import (
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// The kinds of records in the journal "marks".
const (
	markStart = 1 + iota
	markChunk
	markLayers
	markSuspect
	markVerified
)

// The flags of a mark.
const (
	flagNarrow    = 1
	flagExpired   = 2
	flagNotTorn   = 4
	flagUndecided = 32
)

const (
	markSize = 32
	// uncomparedLayer is the layer of the records that name uncompared disks.
	uncomparedLayer = math.MaxUint64 - 1
	// extentBlocks is the number of blocks in the unit of a mark.
	extentBlocks = 1024
)

// extents has a bit for each 4 MiB of a chunk.
type extents uint16

const allExtents extents = math.MaxUint16

func (x extents) has(block int) bool { return x>>(block/extentBlocks)&1 != 0 }

// layerRange includes its last layer.
type layerRange struct{ first, last ashlar.LayerID }

var allLayers = layerRange{0, math.MaxUint64}

func covers(ranges []layerRange, l ashlar.LayerID) bool {
	return slices.ContainsFunc(ranges, func(r layerRange) bool { return r.first <= l && l <= r.last })
}

// marks is the content of the journal of dirty marks.
type marks struct {
	// cache is the page cache identity with which the journal was written.
	cache  string
	chunks map[Key]extents
	// ranges cover their new chunks, or with blanket all their chunks.
	ranges  []layerRange
	blanket bool
	// suspects were in doubt before the last stop. A key with layer 0 says that its group is unclean.
	suspects map[Key]doubt
	// The log of the catalog catalogID is synced up to catalogFrame.
	catalogID    uint64
	catalogFrame uint32
	// damaged says that marks are missing.
	damaged bool
}

func (d *Disk) readMarks() (*marks, error) {
	j, mirror := d.readJournal("marks", expected("ASHLMARK", 1, d.Cluster))
	if foreign(j.err) {
		return nil, j.err
	}
	// The mirror is not synced, so it can only show that the journal has lost records.
	m := &marks{chunks: map[Key]extents{}, suspects: map[Key]doubt{}, damaged: j.err != nil || mirror != nil}
	for _, b := range j.records {
		m.damaged = !d.applyMark(m, b) || m.damaged
	}
	if m.damaged {
		m.ranges, m.blanket = []layerRange{allLayers}, true
	}
	return m, nil
}

// applyMark reports whether a record is valid.
func (d *Disk) applyMark(m *marks, b []byte) bool {
	if len(b) >= 4 && b[0] == markStart {
		m.cache, m.chunks, m.ranges, m.blanket = string(b[4:]), map[Key]extents{}, nil, false
		return true
	}
	if len(b) != markSize {
		return false
	}
	k, flags, value := Key{ashlar.PGID(le.Uint32(b[4:])), ashlar.LayerID(le.Uint64(b[8:])), le.Uint32(b[24:])}, b[1], le.Uint64(b[16:])
	x, expired := extents(value), flags&flagExpired != 0
	if flags&flagNarrow == 0 {
		x = allExtents
	}
	switch b[0] {
	case markChunk:
		if m.chunks[k] = x; expired {
			delete(m.chunks, k)
		}
	case markLayers:
		r := layerRange{k.Layer, ashlar.LayerID(value)}
		m.ranges, m.blanket = slices.DeleteFunc(m.ranges, func(other layerRange) bool { return other == r }), m.blanket || flags&flagNarrow == 0
		if !expired {
			m.ranges = append(m.ranges, r)
		}
	case markSuspect:
		m.suspects[k] = m.suspects[k].withMark(x, flags, blockRange{int(le.Uint16(b[28:])), int(le.Uint16(b[30:]))})
	case markVerified:
		if delete(m.suspects, k); k.Group == 0 {
			m.catalogID, m.catalogFrame = uint64(k.Layer), uint32(value)
		} else if k.Layer == uncomparedLayer {
			d.group(k.Group).uncompared[k.Index] = value != 0
		}
	default:
		return false
	}
	return true
}

func (s doubt) withMark(x extents, flags byte, undecided blockRange) doubt {
	if s.suspect, s.data = true, s.data|x; flags&flagNotTorn == 0 {
		s.torn |= x
	}
	if flags&flagUndecided != 0 {
		s.undecided = append(s.undecided, undecided)
	}
	return s
}

// readUnresolved notes the chunks that are listed because their repair has failed or is unfinished.
func (d *Disk) readUnresolved() error {
	names, err := d.config.list("unresolved")
	for _, name := range names {
		var k Key
		if _, err := fmt.Sscanf(name, "%08x.%016x.%08x.", &k.Group, &k.Layer, &k.Index); err == nil {
			doubt := d.doubts[k]
			doubt.unresolved = true
			d.doubts[k] = doubt
		}
	}
	return err
}
