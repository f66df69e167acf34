package wire

import "github.com/ashlarfs/ashlar"

const (
	kindSetQuota    Kind = 205
	kindGetQuotas   Kind = 206
	kindQuotasReply Kind = 207
)

var (
	_ = registerChange[SetQuota]()
	_ = register[GetQuotas]()
	_ = register[QuotasReply]()
)

// QuotasMax is how many quotas one answer lists.
const QuotasMax = 256

// What a SetQuota sets.
const (
	QuotaBytes  = 1 << 0
	QuotaInodes = 1 << 1
	// QuotaRemove takes the quota away.
	QuotaRemove = 1 << 2
)

// SetQuota limits what a directory and all below it may hold, or with the root
// a volume; 0 is no limit. Answer: Empty.
type SetQuota struct {
	Inode  ashlar.Inode
	Set    uint8
	Bytes  uint64
	Inodes uint64
}

// Kind implements Message.
func (*SetQuota) Kind() Kind { return kindSetQuota }

// Fields implements Message.
func (m *SetQuota) Fields(c *Codec) {
	U64(c, &m.Inode)
	U8(c, &m.Set)
	U64(c, &m.Bytes)
	U64(c, &m.Inodes)
}

// GetQuotas asks for the quotas that apply to an inode, the nearest first; with
// All for those of its volume that are numbered above After. Answer: QuotasReply.
type GetQuotas struct {
	Inode ashlar.Inode
	All   bool
	After uint32
}

// Kind implements Message.
func (*GetQuotas) Kind() Kind { return kindGetQuotas }

// Fields implements Message.
func (m *GetQuotas) Fields(c *Codec) {
	U64(c, &m.Inode)
	Bool(c, &m.All)
	U32(c, &m.After)
}

// QuotasReply lists quotas. Next, if it is not 0, is what to ask for others After.
type QuotasReply struct {
	List []Quota
	Next uint32
}

// Quota is the limits of a tree and what it holds.
type Quota struct {
	ID                  uint32 // 0 is the volume's
	Dir                 ashlar.Inode
	Path                string // in the volume
	Bytes, BytesLimit   uint64
	Inodes, InodesLimit uint64
	// Counting says that what was there before is still being counted.
	Counting bool
}

// Kind implements Message.
func (*QuotasReply) Kind() Kind { return kindQuotasReply }

// Fields implements Message.
func (m *QuotasReply) Fields(c *Codec) {
	List(c, &m.List, QuotasMax, func(c *Codec, q *Quota) {
		U32(c, &q.ID)
		U64(c, &q.Dir)
		Text(c, &q.Path, nameMax)
		U64(c, &q.Bytes)
		U64(c, &q.BytesLimit)
		U64(c, &q.Inodes)
		U64(c, &q.InodesLimit)
		Bool(c, &q.Counting)
	})
	U32(c, &m.Next)
}
