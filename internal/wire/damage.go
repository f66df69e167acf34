package wire

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// These messages report damage that the chunkservers cannot repair. They exist since 0.12.0. Each
// request is safe to repeat.
const (
	kindReportHealth     Kind = 1170
	kindReportAmbiguous  Kind = 1171
	kindListDamaged      Kind = 1172
	kindDamagedFiles     Kind = 1173
	kindAcknowledgeFiles Kind = 1174
	kindFindRemovedDisks Kind = 1175
	kindRemovedDisks     Kind = 1176
	kindFindUpToDate     Kind = 1177
	kindUpToDateDisks    Kind = 1178
)

var (
	_ = register[ReportHealth]()
	_ = register[ReportAmbiguous]()
	_ = register[ListDamaged]()
	_ = register[DamagedFiles]()
	_ = register[AcknowledgeFiles]()
	_ = register[FindRemovedDisks]()
	_ = register[RemovedDisks]()
	_ = register[FindUpToDate]()
	_ = register[UpToDateDisks]()
)

// Limits of these messages.
const (
	HealthEntriesMax = 1024 // entries in each list of a ReportHealth
	StallCauseMax    = 512  // bytes
	AwaitedDisksMax  = 64   // for one layer or file
	DamagedFilesMax  = 64   // in one page or acknowledgment
)

// StalledGroup is a placement group whose primary is up, but does not serve it.
type StalledGroup struct {
	Group   ashlar.PGID
	Seconds uint32
	Cause   string
}

// UnreadableLayer counts the blocks of a layer that have no valid copy on a reachable disk.
type UnreadableLayer struct {
	Layer  ashlar.LayerID
	Owner  ashlar.Inode // according to a chunk header; 0 if unknown
	Blocks uint64
	Awaits []ashlar.DiskID // absent disks that may have a valid copy
}

// MergeAwaited returns the sorted union of two lists of disks, up to AwaitedDisksMax.
func MergeAwaited(a, b []ashlar.DiskID) []ashlar.DiskID {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
	return all[:min(len(all), AwaitedDisksMax)]
}

// ReportHealth lists the problems of the groups that a chunkserver leads. It replaces the chunkserver's
// previous report. Answer: Empty.
type ReportHealth struct {
	Session    ashlar.SessionID
	Stalled    []StalledGroup
	Unreadable []UnreadableLayer
	Truncated  bool // further layers have unreadable blocks
}

// Kind implements Message.
func (*ReportHealth) Kind() Kind { return kindReportHealth }

// Fields implements Message.
func (m *ReportHealth) Fields(c *Codec) {
	U64(c, &m.Session)
	List(c, &m.Stalled, HealthEntriesMax, func(c *Codec, g *StalledGroup) {
		U32(c, &g.Group)
		U32(c, &g.Seconds)
		Text(c, &g.Cause, StallCauseMax)
	})
	List(c, &m.Unreadable, HealthEntriesMax, func(c *Codec, l *UnreadableLayer) {
		U64(c, &l.Layer)
		U64(c, &l.Owner)
		U64(c, &l.Blocks)
		U32s(c, &l.Awaits, AwaitedDisksMax)
	})
	Bool(c, &m.Truncated)
}

// ReportAmbiguous records that a primary is about to accept blocks that may be either torn by a power
// loss or damaged, or to salvage blocks. Answer: Empty.
type ReportAmbiguous struct {
	Session ashlar.SessionID
	Chunk   ChunkKey
	Origin  Origin
	Blocks  uint32
}

// Kind implements Message.
func (*ReportAmbiguous) Kind() Kind { return kindReportAmbiguous }

// Fields implements Message.
func (m *ReportAmbiguous) Fields(c *Codec) {
	U64(c, &m.Session)
	CodeChunkKey(c, &m.Chunk)
	m.Origin.fields(c)
	U32(c, &m.Blocks)
}

// Event returns the entry of the event log for the report.
func (m *ReportAmbiguous) Event(file string) Event {
	e := Event{Kind: EventLoss, Subject: cmp.Or(file, m.Origin.Hint, fmt.Sprintf("layer %d", m.Chunk.Layer)),
		What: "possible: blocks with mismatched checksums were accepted after a power loss or a salvage"}
	e.Clip()
	return e
}

// ListDamaged asks for the files with unreadable or ambiguous blocks, in the order of their inodes.
// Answer: DamagedFiles.
type ListDamaged struct{ After ashlar.Inode }

// Kind implements Message.
func (*ListDamaged) Kind() Kind { return kindListDamaged }

// Fields implements Message.
func (m *ListDamaged) Fields(c *Codec) { U64(c, &m.After) }

// DamagedFiles is a page of files. It is empty after the last file.
type DamagedFiles struct {
	Files      []report.DamagedFile
	Incomplete bool // as in report.Damage
}

// Kind implements Message.
func (*DamagedFiles) Kind() Kind { return kindDamagedFiles }

// Fields implements Message.
func (m *DamagedFiles) Fields(c *Codec) {
	List(c, &m.Files, DamagedFilesMax, func(c *Codec, f *report.DamagedFile) {
		codeFileName(c, &f.FileName)
		U64(c, &f.Inode)
		U64(c, &f.Unreadable)
		U64(c, &f.Ambiguous)
		U32s(c, &f.Awaits, AwaitedDisksMax)
	})
	Bool(c, &m.Incomplete)
}

// AcknowledgeFiles deletes the records of ambiguous blocks in some files. Answer: Empty.
type AcknowledgeFiles struct {
	Inodes []ashlar.Inode
	All    bool // delete all records instead
}

// Kind implements Message.
func (*AcknowledgeFiles) Kind() Kind { return kindAcknowledgeFiles }

// Fields implements Message.
func (m *AcknowledgeFiles) Fields(c *Codec) {
	U64s(c, &m.Inodes, DamagedFilesMax)
	Bool(c, &m.All)
}

// FindRemovedDisks asks which of some disks no longer belong to the cluster. Answer: RemovedDisks.
type FindRemovedDisks struct{ Disks []ashlar.DiskID }

// Kind implements Message.
func (*FindRemovedDisks) Kind() Kind { return kindFindRemovedDisks }

// Fields implements Message.
func (m *FindRemovedDisks) Fields(c *Codec) { U32s(c, &m.Disks, lossDisksMax) }

// RemovedDisks lists disks that an administrator has removed or given up.
type RemovedDisks struct {
	Disks []ashlar.DiskID
	// Online has the disk and address of each other disk whose node is up.
	Online []DiskAddr
}

// DiskAddr is a disk and the address of its node.
type DiskAddr struct {
	Disk ashlar.DiskID
	Addr string
}

// Kind implements Message.
func (*RemovedDisks) Kind() Kind { return kindRemovedDisks }

// Fields implements Message.
func (m *RemovedDisks) Fields(c *Codec) {
	U32s(c, &m.Disks, lossDisksMax)
	List(c, &m.Online, lossDisksMax, codeDiskAddr)
}

func codeDiskAddr(c *Codec, d *DiskAddr) {
	U32(c, &d.Disk)
	Text(c, &d.Addr, textMax)
}

// FindUpToDate asks which replicas of a group are outside the in-sync set, and have missed no change.
// Answer: UpToDateDisks.
type FindUpToDate struct{ Group ashlar.PGID }

// Kind implements Message.
func (*FindUpToDate) Kind() Kind { return kindFindUpToDate }

// Fields implements Message.
func (m *FindUpToDate) Fields(c *Codec) { U32(c, &m.Group) }

// UpToDateDisks lists the disks of such replicas.
type UpToDateDisks struct{ Disks []ashlar.DiskID }

// Kind implements Message.
func (*UpToDateDisks) Kind() Kind { return kindUpToDateDisks }

// Fields implements Message.
func (m *UpToDateDisks) Fields(c *Codec) { U32s(c, &m.Disks, lossDisksMax) }
