package wire

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// These messages deal with placement groups that have lost every in-sync replica. They exist since
// 0.7.0. Each request is safe to repeat.
const (
	kindPlanLoss        Kind = 565
	kindBeginLoss       Kind = 566
	kindContinueLoss    Kind = 567
	kindNextLoss        Kind = 568
	kindLossReply       Kind = 569
	kindListAffected    Kind = 570
	kindAffectedPage    Kind = 571
	kindDescribeReplica Kind = 572
	kindReplicaInfo     Kind = 573
)

var (
	_ = register[PlanLoss]()
	_ = register[BeginLoss]()
	_ = register[ContinueLoss]()
	_ = register[NextLoss]()
	_ = register[LossReply]()
	_ = register[ListAffected]()
	_ = register[AffectedPage]()
	_ = register[DescribeReplica]()
	_ = register[ReplicaInfo]()
)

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
type PlanLoss struct {
	Disks    []ashlar.DiskID
	Restored bool // as in report.Loss
}

// Kind implements Message.
func (*PlanLoss) Kind() Kind { return kindPlanLoss }

// Fields implements Message.
func (m *PlanLoss) Fields(c *Codec) {
	U32s(c, &m.Disks, lossDisksMax)
	Bool(c, &m.Restored)
}

// BeginLoss records a plan, or finds the unfinished record of the same plan. Answer: LossReply.
type BeginLoss struct{ Plan report.Loss }

// Kind implements Message.
func (*BeginLoss) Kind() Kind { return kindBeginLoss }

// Fields implements Message.
func (m *BeginLoss) Fields(c *Codec) { CodeLoss(c, &m.Plan) }

// ContinueLoss makes the next step towards accepting a loss. With Forget, it deletes a part of the
// record of the loss instead. Answer: LossReply.
type ContinueLoss struct {
	ID     uint32
	Forget bool
}

// Kind implements Message.
func (*ContinueLoss) Kind() Kind { return kindContinueLoss }

// Fields implements Message.
func (m *ContinueLoss) Fields(c *Codec) {
	U32(c, &m.ID)
	Bool(c, &m.Forget)
}

// NextLoss asks for the first recorded loss with a number above After. Answer: LossReply.
type NextLoss struct{ After uint32 }

// Kind implements Message.
func (*NextLoss) Kind() Kind { return kindNextLoss }

// Fields implements Message.
func (m *NextLoss) Fields(c *Codec) { U32(c, &m.After) }

// LossReply carries a loss. The ID is 0 for a plan, and if there is no such record.
type LossReply struct{ Loss report.Loss }

// Kind implements Message.
func (*LossReply) Kind() Kind { return kindLossReply }

// Fields implements Message.
func (m *LossReply) Fields(c *Codec) { CodeLoss(c, &m.Loss) }

// ListAffected asks for a page of the files of a recorded loss. If Loss is 0, it searches for the
// files that use Groups instead. Answer: AffectedPage.
type ListAffected struct {
	Loss   uint32
	Groups []ashlar.PGID
	Cursor []byte // Next of the previous page
}

// Kind implements Message.
func (*ListAffected) Kind() Kind { return kindListAffected }

// Fields implements Message.
func (m *ListAffected) Fields(c *Codec) {
	U32(c, &m.Loss)
	U32s(c, &m.Groups, lossGroupsMax)
	Blob(c, &m.Cursor, ScanCursorMax)
}

// AffectedPage is a page of files. A page before the last may be empty.
type AffectedPage struct {
	Files   []report.AffectedFile
	Scanned uint64 // inodes or records that were read for this page
	Next    []byte // empty on the last page
}

// Kind implements Message.
func (*AffectedPage) Kind() Kind { return kindAffectedPage }

// Fields implements Message.
func (m *AffectedPage) Fields(c *Codec) {
	List(c, &m.Files, affectedMax, CodeAffectedFile)
	U64(c, &m.Scanned)
	Blob(c, &m.Next, ScanCursorMax)
}

// DescribeReplica asks a chunkserver what a disk stores of a group. Answer: ReplicaInfo.
type DescribeReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
}

// Kind implements Message.
func (*DescribeReplica) Kind() Kind { return kindDescribeReplica }

// Fields implements Message.
func (m *DescribeReplica) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
}

// ReplicaInfo describes a replica. The zero value means that the disk has nothing of the group.
type ReplicaInfo struct {
	LastInSync ashlar.Epoch // 0 if the replica was never complete
	HasChunks  bool
}

// Kind implements Message.
func (*ReplicaInfo) Kind() Kind { return kindReplicaInfo }

// Fields implements Message.
func (m *ReplicaInfo) Fields(c *Codec) {
	U64(c, &m.LastInSync)
	Bool(c, &m.HasChunks)
}

// Text returns a version ID as S3 clients see it.
func (id VersionID) Text() string {
	if id == NullVersion {
		return "null"
	}
	return fmt.Sprintf("%016x", uint64(id))
}
