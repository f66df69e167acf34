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
	Cause   string `wire:"StallCauseMax"`
}

// UnreadableLayer counts the blocks of a layer that have no valid copy on a reachable disk.
type UnreadableLayer struct {
	Layer  ashlar.LayerID
	Owner  ashlar.Inode // according to a chunk header; 0 if unknown
	Blocks uint64
	Awaits []ashlar.DiskID `wire:"AwaitedDisksMax"` // absent disks that may have a valid copy
}

// MergeAwaited returns the sorted union of two lists of disks, up to AwaitedDisksMax.
func MergeAwaited(a, b []ashlar.DiskID) []ashlar.DiskID {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
	return all[:min(len(all), AwaitedDisksMax)]
}

// ReportHealth lists the problems of the groups that a chunkserver leads. It replaces the chunkserver's
// previous report. Answer: Empty.
//
//wire:message 1170
type ReportHealth struct {
	Session    ashlar.SessionID
	Stalled    []StalledGroup    `wire:"HealthEntriesMax"`
	Unreadable []UnreadableLayer `wire:"HealthEntriesMax"`
	Truncated  bool              // further layers have unreadable blocks
}

// ReportAmbiguous records that a primary is about to accept blocks that may be either torn by a power
// loss or damaged, or to salvage blocks. Answer: Empty.
//
//wire:message 1171
type ReportAmbiguous struct {
	Session ashlar.SessionID
	Chunk   ChunkKey
	Origin  Origin
	Blocks  uint32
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
//
//wire:message 1172
type ListDamaged struct{ After ashlar.Inode }

// DamagedFiles is a page of files. It is empty after the last file.
//
//wire:message 1173
type DamagedFiles struct {
	Files      []report.DamagedFile
	Incomplete bool // as in report.Damage
}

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
//
//wire:message 1174
type AcknowledgeFiles struct {
	Inodes []ashlar.Inode `wire:"DamagedFilesMax"`
	All    bool           // delete all records instead
}

// FindRemovedDisks asks which of some disks no longer belong to the cluster. Answer: RemovedDisks.
//
//wire:message 1175
type FindRemovedDisks struct {
	Disks []ashlar.DiskID `wire:"lossDisksMax"`
}

// RemovedDisks lists disks that an administrator has removed or given up.
//
//wire:message 1176
type RemovedDisks struct {
	Disks []ashlar.DiskID `wire:"lossDisksMax"`
	// Online has the disk and address of each other disk whose node is up.
	Online []DiskAddr `wire:"lossDisksMax"`
}

// DiskAddr is a disk and the address of its node.
type DiskAddr struct {
	Disk ashlar.DiskID
	Addr string `wire:"textMax"`
}

// FindUpToDate asks which replicas of a group are outside the in-sync set, and have missed no change.
// Answer: UpToDateDisks.
//
//wire:message 1177
type FindUpToDate struct{ Group ashlar.PGID }

// UpToDateDisks lists the disks of such replicas.
//
//wire:message 1178
type UpToDateDisks struct {
	Disks []ashlar.DiskID `wire:"lossDisksMax"`
}
