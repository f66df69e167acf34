package wire

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// These messages deal with placement groups that have lost every in-sync replica.
// Each request is safe to repeat.

// Limits of these messages.
const (
	// ScanCursorMax is the longest position in a list of files, in bytes.
	ScanCursorMax = 4096
	lossDisksMax  = 4096
	lossGroupsMax = 65536
	affectedMax   = 4096
	// fileNameMax leaves room for the name of a volume or bucket before a path.
	fileNameMax = 2 * ashlar.PathMax
)

// CodeLoss codes a loss, in messages and in the masters' store.
func CodeLoss(c *Codec, l *report.Loss) {
	U32(c, &l.ID)
	var at int64
	if !l.Time.IsZero() {
		at = l.Time.UnixNano()
	}
	if I64(c, &at); c.Reading() && at != 0 {
		l.Time = time.Unix(0, at).UTC()
	}
	Bool(c, &l.Accepted)
	Bool(c, &l.Restored)
	U32s(c, &l.Disks, lossDisksMax)
	List(c, &l.Groups, lossGroupsMax, func(c *Codec, g *report.LostGroup) {
		U32(c, &g.ID)
		U64(c, &g.Epoch)
		U32(c, &g.Older)
		Bool(c, &g.Partial)
		U32s(c, &g.Dropped, 2*ashlar.ReplicasMax)
	})
	U64(c, &l.Scanned)
	U64(c, &l.Files)
}

func codeFileName(c *Codec, f *report.FileName) {
	Text(c, &f.Type, ashlar.NameMax)
	Text(c, (*string)(&f.Path), fileNameMax)
	Text(c, &f.Image, fileNameMax)
	Text(c, &f.Object, fileNameMax)
	Text(c, &f.Version, ashlar.NameMax)
}

// CodeAffectedFile codes a file, in messages and in the masters' store.
func CodeAffectedFile(c *Codec, f *report.AffectedFile) {
	codeFileName(c, &f.FileName)
	U64(c, &f.Inode)
	U64(c, &f.Size)
	U64(c, &f.Unavailable)
	U64(c, &f.Lost)
	U64(c, &f.Outdated)
}

// PlanLoss asks what the loss of some disks means. It changes nothing. Answer: LossReply.
//
//wire:message 565
type PlanLoss struct {
	Disks    []ashlar.DiskID `wire:"lossDisksMax"`
	Restored bool            // as in report.Loss
}

// BeginLoss records a plan, or finds the unfinished record of the same plan. Answer: LossReply.
//
//wire:message 566
type BeginLoss struct{ Plan report.Loss }

// ContinueLoss makes the next step towards accepting a loss. With Forget, it deletes a part of the
// record of the loss instead. Answer: LossReply.
//
//wire:message 567
type ContinueLoss struct {
	ID     uint32
	Forget bool
}

// NextLoss asks for the first recorded loss with a number above After. Answer: LossReply.
//
//wire:message 568
type NextLoss struct{ After uint32 }

// LossReply carries a loss. The ID is 0 for a plan, and if there is no such record.
//
//wire:message 569
type LossReply struct{ Loss report.Loss }

// ListAffected asks for a page of the files of a recorded loss. If Loss is 0, it searches for the
// files that use Groups instead. Answer: AffectedPage.
//
//wire:message 570
type ListAffected struct {
	Loss   uint32
	Groups []ashlar.PGID `wire:"lossGroupsMax"`
	Cursor []byte        `wire:"ScanCursorMax"` // Next of the previous page
}

// AffectedPage is a page of files. A page before the last may be empty.
//
//wire:message 571
type AffectedPage struct {
	Files   []report.AffectedFile `wire:"affectedMax"`
	Scanned uint64                // inodes or records that were read for this page
	Next    []byte                `wire:"ScanCursorMax"` // empty on the last page
}

// DescribeReplica asks a chunkserver what a disk stores of a group. Answer: ReplicaInfo.
//
//wire:message 572
type DescribeReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
}

// ReplicaInfo describes a replica. The zero value means that the disk has nothing of the group.
//
//wire:message 573
type ReplicaInfo struct {
	LastInSync ashlar.Epoch // 0 if the replica was never complete
	HasChunks  bool
}

// Text returns a version ID as S3 clients see it.
func (id VersionID) Text() string {
	if id == NullVersion {
		return "null"
	}
	return fmt.Sprintf("%016x", uint64(id))
}

// These messages report damage that the chunkservers cannot repair. Each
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

// These messages make unreadable blocks readable with the bytes that are left.
// Each request is safe to repeat.

// SalvageFiles is an administrator's acceptance of the loss of the unreadable blocks in some files.
// Answer: Salvaged.
//
//wire:message 1107
type SalvageFiles struct {
	Inodes []ashlar.Inode `wire:"DamagedFilesMax"`
}

// SalvageLayers passes that acceptance to a chunkserver, for the groups that it leads. Answer: Salvaged.
//
//wire:message 1108
type SalvageLayers struct {
	Layers []ashlar.LayerID `wire:"HealthEntriesMax"`
	// Disks are all disks in service. Any of them may have kept a replaced replica.
	Disks []DiskAddr `wire:"lossDisksMax"`
}

// Salvaged is the result of a few seconds of work.
//
//wire:message 1109
type Salvaged struct {
	Blocks uint64 // that have become readable
	More   bool   // the request must be repeated
	// Cause says why some blocks are still unreadable, or is empty.
	Cause string `wire:"StallCauseMax"`
}

// LastLoss asks a primary when its group last lost unsynced writes. Answer: LastLossReply.
//
//wire:message 238
type LastLoss struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}

// LastLossReply says that unsynced writes of epochs before Epoch may be lost.
//
//wire:message 239
type LastLossReply struct {
	Epoch ashlar.Epoch
}
