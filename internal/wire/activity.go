package wire

const (
	kindGetActivity   Kind = 360
	kindActivityReply Kind = 361
	kindGetHistory    Kind = 362
	kindHistoryReply  Kind = 363
	kindReportReads   Kind = 364
)

var (
	_ = register[GetActivity]()
	_ = register[ActivityReply]()
	_ = register[GetHistory]()
	_ = register[HistoryReply]()
	_ = register[ReportReads]()
)

// GetActivity asks a node what it, its disks and its clients are doing. Answer: ActivityReply.
type GetActivity struct{}

// Kind implements Message.
func (*GetActivity) Kind() Kind { return kindGetActivity }

// Fields implements Message.
func (*GetActivity) Fields(*Codec) {}

// ActivityReply is JSON, for the reasons of a StatusReply.
type ActivityReply struct {
	JSON []byte
}

// Kind implements Message.
func (*ActivityReply) Kind() Kind { return kindActivityReply }

// Fields implements Message.
func (m *ActivityReply) Fields(c *Codec) { Blob(c, &m.JSON, BodyMax-64) }

// GetHistory asks a node what it did in Count periods of Step seconds, of which the first
// begins From seconds after 1970. Answer: HistoryReply.
type GetHistory struct {
	From  int64
	Step  uint32
	Count uint32
}

// Kind implements Message.
func (*GetHistory) Kind() Kind { return kindGetHistory }

// Fields implements Message.
func (m *GetHistory) Fields(c *Codec) {
	I64(c, &m.From)
	U32(c, &m.Step)
	U32(c, &m.Count)
}

// HistoryReply has a record of docs/internals/format/history.md for each period of which something is known.
type HistoryReply struct {
	Records []byte
}

// Kind implements Message.
func (*HistoryReply) Kind() Kind { return kindHistoryReply }

// Fields implements Message.
func (m *HistoryReply) Fields(c *Codec) { Blob(c, &m.Records, BodyMax-64) }

// ReportReads tells a chunkserver what a client has read from its files by itself (ReadBeside)
// since the last report, so that it is counted. It has no answer.
type ReportReads struct {
	Reads uint32
	Bytes uint64
	Took  int64 // nanoseconds, of all together
}

// Kind implements Message.
func (*ReportReads) Kind() Kind { return kindReportReads }

// Fields implements Message.
func (m *ReportReads) Fields(c *Codec) {
	U32(c, &m.Reads)
	U64(c, &m.Bytes)
	I64(c, &m.Took)
}
