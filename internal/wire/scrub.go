package wire

import "github.com/ashlarfs/ashlar"

// These messages schedule the automatic scrub. They exist since 0.7.0.
const (
	kindSetScrub    Kind = 560
	kindNextScrub   Kind = 561
	kindScrubTask   Kind = 562
	kindReportScrub Kind = 563
)

// These messages continue a manual scrub on another primary. They exist since 0.11.0.
const (
	kindContinueScrub Kind = 982
	kindScrubProgress Kind = 983
)

var (
	_ = registerChange[SetScrub]()
	_ = register[NextScrub]()
	_ = register[ScrubTask]()
	_ = register[ReportScrub]()
	_ = register[ContinueScrub]()
	_ = register[ScrubProgress]()
)

// SetScrub changes the settings of the automatic scrub. Zero values change nothing. Answer: Empty.
type SetScrub struct {
	EveryMs   uint64 // the period; it also switches the scrub on
	Off       bool
	Bandwidth uint64 // bytes per second and disk
	Pause     bool
	Resume    bool
}

// Kind implements Message.
func (*SetScrub) Kind() Kind { return kindSetScrub }

// Fields implements Message.
func (m *SetScrub) Fields(c *Codec) {
	U64(c, &m.EveryMs)
	Bool(c, &m.Off)
	U64(c, &m.Bandwidth)
	Bool(c, &m.Pause)
	Bool(c, &m.Resume)
}

// NextScrub asks the leader which of the groups that a disk leads is due. Answer: ScrubTask.
type NextScrub struct {
	Session ashlar.SessionID
	Disk    ashlar.DiskID
}

// Kind implements Message.
func (*NextScrub) Kind() Kind { return kindNextScrub }

// Fields implements Message.
func (m *NextScrub) Fields(c *Codec) {
	U64(c, &m.Session)
	U32(c, &m.Disk)
}

// ScrubTask tells a primary where to continue the scrub of a group.
type ScrubTask struct {
	Group     ashlar.PGID // 0 if no group is due
	Pass      uint64      // numbers the scrubs of the group, from 1
	From      ChunkKey
	Bandwidth uint64 // bytes per second
}

// Kind implements Message.
func (*ScrubTask) Kind() Kind { return kindScrubTask }

// Fields implements Message.
func (m *ScrubTask) Fields(c *Codec) {
	U32(c, &m.Group)
	U64(c, &m.Pass)
	CodeChunkKey(c, &m.From)
	U64(c, &m.Bandwidth)
}

// ReportScrub records how far the scrub of a group has come. Answer: Empty.
type ReportScrub struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	// Pass is the number from the ScrubTask. It is 0 for a manual scrub of the whole group.
	Pass uint64
	Next ChunkKey // the first chunk that is not verified yet
	Done bool
	// Verified lists the replicas that took part in all the reported work.
	Verified []ashlar.DiskID
}

// Kind implements Message.
func (*ReportScrub) Kind() Kind { return kindReportScrub }

// Fields implements Message.
func (m *ReportScrub) Fields(c *Codec) {
	U64(c, &m.Session)
	U32(c, &m.Group)
	U64(c, &m.Pass)
	CodeChunkKey(c, &m.Next)
	Bool(c, &m.Done)
	U32s(c, &m.Verified, 2*ashlar.ReplicasMax)
}

// ContinueScrub asks the primary of a group to scrub it at full speed for a few seconds. A chunkserver
// sends it if the group's primary changes during its manual scrub. Answer: ScrubProgress.
type ContinueScrub struct {
	Group ashlar.PGID
	From  ChunkKey
}

// Kind implements Message.
func (*ContinueScrub) Kind() Kind { return kindContinueScrub }

// Fields implements Message.
func (m *ContinueScrub) Fields(c *Codec) {
	U32(c, &m.Group)
	CodeChunkKey(c, &m.From)
}

// ScrubProgress is the work that a primary did for one ContinueScrub. The counts are as in ScrubReply.
type ScrubProgress struct {
	Next ChunkKey // the first chunk that is not verified yet
	Done bool
	// Verified lists the replicas that took part in all the work.
	Verified []ashlar.DiskID

	Chunks, Bytes, Damaged, Repaired, Skipped uint64
}

// Kind implements Message.
func (*ScrubProgress) Kind() Kind { return kindScrubProgress }

// Fields implements Message.
func (m *ScrubProgress) Fields(c *Codec) {
	CodeChunkKey(c, &m.Next)
	Bool(c, &m.Done)
	U32s(c, &m.Verified, 2*ashlar.ReplicasMax)
	U64(c, &m.Chunks)
	U64(c, &m.Bytes)
	U64(c, &m.Damaged)
	U64(c, &m.Repaired)
	U64(c, &m.Skipped)
}
