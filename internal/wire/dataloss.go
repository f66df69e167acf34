package wire

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// These messages deal with placement groups that have lost every in-sync replica. They exist since
// 0.7.0. Each request is safe to repeat.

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
