package index

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

// The first byte of a key names its table.
const (
	tableDead     = 'd'
	tableFolds    = 'f'
	tableContents = 'g' // everything that a group contains
	tableGroups   = 'p'
	tableRoot     = 'r'
	tableSegments = 's'
	tableGarbage  = 'x'
)

// In tableContents, one of these bytes follows the group's serial number.
const (
	contentChanges = 'c'
	contentFamily  = 'f'
	contentLayers  = 'l'
	contentStripes = 's'
	contentValues  = 'v'
)

// The rows of a layer and of the parts that it has created are adjacent. Their keys differ in length.
const (
	groupKeySize  = 1 + 8
	layerKeySize  = groupKeySize + 1 + 8
	partKeySize   = layerKeySize + 8
	extentKeySize = partKeySize + 8
)

var be = binary.BigEndian

func numberKey(table byte, number uint64) []byte {
	return be.AppendUint64(append(make([]byte, 0, extentKeySize+1), table), number)
}

func contentKey(group uint64, content byte) []byte {
	return append(numberKey(tableContents, group), content)
}

// prefixEnd returns the first key after all those with a prefix.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return end
}

// row is a value that the index stores.
type row interface {
	append(b []byte) []byte
	read(r *coding.Reader)
}

// FormatVersion is the version of the store's format.
const FormatVersion = 1

// Root is the state of the whole store at a commit.
type Root struct {
	JournalSize, JournalSeed uint64
	// JournalStart is the offset of the record at which a replay starts.
	JournalStart uint64
	// NextSerial is above the serial numbers of all groups and parts in the index.
	NextSerial uint64
	// NextSegment and OpenSegments name the segments that can have grown since: these, and all from that number on.
	NextSegment  uint64
	OpenSegments []uint64
	// DeadBytes is the data that nothing references, and that the file system has not got back.
	DeadBytes uint64
	// Life changes with each start that may have lost unsynced transactions.
	Life uint64
	// Clean says that the store was closed, so the journal has nothing to replay.
	Clean bool
	// Incomplete says why the store may have lost durable changes, or is empty.
	Incomplete string

	otherFormat uint64 // the version of a root that could not be decoded
}

// NewLife returns a random number that is neither 0 nor the highest. A counter could repeat after a restore.
func NewLife(random func() uint64) uint64 { return random()>>1 | 1 }

func (t *Root) append(b []byte) []byte {
	b = coding.AppendUints(b, FormatVersion, t.JournalSize, t.JournalSeed, t.JournalStart, t.NextSerial, t.NextSegment, t.DeadBytes, t.Life, coding.Flag(t.Clean))
	b = coding.AppendUints(coding.AppendBytes(b, t.Incomplete), uint64(len(t.OpenSegments)))
	return coding.AppendUints(b, t.OpenSegments...)
}

func (t *Root) read(r *coding.Reader) {
	if version := r.Uint(); version != FormatVersion {
		r.Require(false)
		t.otherFormat = version
		return
	}
	*t = Root{
		JournalSize: r.Uint(), JournalSeed: r.Uint(), JournalStart: r.Uint(), NextSerial: r.Uint(), NextSegment: r.Uint(),
		DeadBytes: r.Uint(), Life: r.Uint(), Clean: r.Flag(), Incomplete: string(r.Bytes()),
	}
	for range r.Count() {
		t.OpenSegments = append(t.OpenSegments, r.Uint())
	}
}

// Group is a placement group. All its other rows are under its serial number, so that a deleted group
// can be created again while they are still being removed.
type Group struct {
	ID    ashlar.PGID
	Bytes uint64 // of blocks on this disk
	// Changes is the number of entries in the change list, which is complete after the mark Floor.
	Changes uint64
	Floor   extent.Version
}

func (g *Group) append(b []byte) []byte {
	return g.Floor.Append(coding.AppendUints(b, uint64(g.ID), g.Bytes, g.Changes))
}

func (g *Group) read(r *coding.Reader) {
	*g = Group{ID: ashlar.PGID(r.UintUpTo(math.MaxUint32)), Bytes: r.Uint(), Changes: r.Uint(), Floor: extent.ReadVersion(r)}
}

// LayerKey names a layer.
type LayerKey struct {
	Group uint64 // the serial number
	ID    ashlar.LayerID
}

func (k LayerKey) key() []byte {
	return be.AppendUint64(contentKey(k.Group, contentLayers), uint64(k.ID))
}

func (k LayerKey) foldKey() []byte {
	return be.AppendUint64(numberKey(tableFolds, k.Group), uint64(k.ID))
}

// familyKey lists the layer as a member of a family other than its own number.
func (k LayerKey) familyKey(family ashlar.LayerID) []byte {
	return be.AppendUint64(be.AppendUint64(contentKey(k.Group, contentFamily), uint64(family)), uint64(k.ID))
}

// Part names a set of extents. A part belongs to one layer, and can pass to another in a merge.
type Part struct {
	Home   LayerKey // the layer that created it
	Serial uint64
}

func (p Part) key() []byte { return be.AppendUint64(p.Home.key(), p.Serial) }

// partOf returns the part to which a key belongs.
func partOf(key []byte) Part {
	return Part{LayerKey{be.Uint64(key[1:]), ashlar.LayerID(be.Uint64(key[groupKeySize+1:]))}, be.Uint64(key[layerKeySize:])}
}

// extentKey is the key of the extent with an end. A scan from a position thus starts at the extent that contains it.
func (p Part) extentKey(end uint64) []byte { return be.AppendUint64(p.key(), end) }

// Record is the part of a layer's row that all replicas share.
type Record struct {
	// Parent shows where the layer has no extent. It is 0 for a bottom layer.
	Parent ashlar.LayerID
	// Family is the same for a layer and all layers over it.
	Family ashlar.LayerID
	// Version is the operation that last changed the record.
	Version extent.Version
	// Attributes are opaque to the store.
	Attributes string
}

// Append appends the encoded record.
func (l Record) Append(b []byte) []byte {
	return coding.AppendBytes(l.Version.Append(coding.AppendUints(b, uint64(l.Parent), uint64(l.Family))), l.Attributes)
}

// ReadRecord decodes a record.
func ReadRecord(r *coding.Reader) Record {
	return Record{Parent: ashlar.LayerID(r.Uint()), Family: ashlar.LayerID(r.Uint()), Version: extent.ReadVersion(r), Attributes: string(r.Bytes())}
}

// Layer is a layer's row. A Layer that has been shared is never changed.
type Layer struct {
	Record
	// Parts have the extents. An earlier part hides a later one. There is more than one part only until
	// the cleaner has folded the others into the target.
	Parts []Part
	// Target is the index of the part that receives new extents.
	Target int
}

func (l *Layer) append(b []byte) []byte {
	b = coding.AppendUints(l.Append(b), uint64(len(l.Parts)))
	for _, p := range l.Parts {
		b = coding.AppendUints(b, p.Home.Group, uint64(p.Home.ID), p.Serial)
	}
	return coding.AppendUints(b, uint64(l.Target))
}

func (l *Layer) read(r *coding.Reader) {
	*l = Layer{Record: ReadRecord(r)}
	for range r.Count() {
		l.Parts = append(l.Parts, Part{LayerKey{r.Uint(), ashlar.LayerID(r.Uint())}, r.Uint()})
	}
	l.Target = int(r.UintUpTo(uint64(len(l.Parts))))
	r.Require(l.Target < len(l.Parts))
}

// Counts is the size of a part.
type Counts struct {
	Extents   uint64
	Bytes     uint64 // of blocks on this disk
	ColdBytes uint64
}

func (c *Counts) append(b []byte) []byte {
	return coding.AppendUints(b, c.Extents, c.Bytes, c.ColdBytes)
}
func (c *Counts) read(r *coding.Reader) { *c = Counts{r.Uint(), r.Uint(), r.Uint()} }

// Segment is a segment's row.
type Segment struct {
	// End and SumsEnd are the lengths of the data and of the checksums.
	End, SumsEnd uint64
	// Total is the number of blocks that the segment has received, cold ones included. Extents still reference Live of them.
	Total, Live uint64
	// Adopted is set from segment.FirstAdopted on.
	Adopted segment.Location
}

func (s *Segment) append(b []byte) []byte {
	if b = coding.AppendUints(b, s.End, s.SumsEnd, s.Total, s.Live); s.Adopted.Name == "" {
		return b
	}
	return coding.AppendUints(coding.AppendBytes(b, s.Adopted.Name), s.Adopted.DataStart)
}

func (s *Segment) read(r *coding.Reader) {
	if *s = (Segment{End: r.Uint(), SumsEnd: r.Uint(), Total: r.Uint(), Live: r.Uint()}); r.Len() > 0 {
		s.Adopted = segment.Location{Name: string(r.Bytes()), DataStart: r.Uint()}
		r.Require(fs.ValidPath(s.Adopted.Name))
	}
}

// counter is a row with one number.
type counter uint64

func (c *counter) append(b []byte) []byte { return coding.AppendUints(b, uint64(*c)) }
func (c *counter) read(r *coding.Reader)  { *c = counter(r.Uint()) }
