package wire

import "github.com/ashlarfs/ashlar"

const (
	kindGetAllowance   Kind = 148
	kindAllowanceReply Kind = 149
	kindReportReserve  Kind = 147
)

var (
	_ = register[GetAllowance]()
	_ = register[AllowanceReply]()
	_ = register[ReportReserve]()
)

// GetAllowance asks how much its client may have closed and not written yet, in every pool
// of a volume, of which Inode is one. Answer: AllowanceReply.
type GetAllowance struct {
	Inode ashlar.Inode
}

// Kind implements Message.
func (*GetAllowance) Kind() Kind { return kindGetAllowance }

// Fields implements Message.
func (m *GetAllowance) Fields(c *Codec) { U64(c, &m.Inode) }

// AllowanceReply tells that so many bytes may be closed and not written, at any moment
// within Ms from when it was asked: disks have room for them, whatever others write.
type AllowanceReply struct {
	Bytes uint64
	Ms    uint32
}

// Kind implements Message.
func (*AllowanceReply) Kind() Kind { return kindAllowanceReply }

// Fields implements Message.
func (m *AllowanceReply) Fields(c *Codec) {
	U64(c, &m.Bytes)
	U32(c, &m.Ms)
}

// ReportReserve tells a leader how much each disk of a chunkserver keeps of its reserve for
// what clients have closed and not written. Answer: Empty.
type ReportReserve struct {
	Session ashlar.SessionID
	Bytes   uint64
}

// Kind implements Message.
func (*ReportReserve) Kind() Kind { return kindReportReserve }

// Fields implements Message.
func (m *ReportReserve) Fields(c *Codec) {
	U64(c, &m.Session)
	U64(c, &m.Bytes)
}
