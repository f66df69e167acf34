package wire

import "github.com/ashlarfs/ashlar"

const (
	kindReportMissingFiles Kind = 1190
	kindAuditReplica       Kind = 1191
)

var (
	_ = register[ReportMissingFiles]()
	_ = register[AuditReplica]()
)

// ReportMissingFiles lists the disks of a chunkserver that have chunk files to restore, since 0.14.0. It
// replaces the previous report. Answer: Empty.
type ReportMissingFiles struct {
	Session ashlar.SessionID
	Disks   []UUID
}

// Kind implements Message.
func (*ReportMissingFiles) Kind() Kind { return kindReportMissingFiles }

// Fields implements Message.
func (m *ReportMissingFiles) Fields(c *Codec) {
	U64(c, &m.Session)
	List(c, &m.Disks, DisksMax, func(c *Codec, id *UUID) { Fixed(c, id[:]) })
}

// AuditReplica has a member search for deleted chunk files, since 0.14.0. Answer: ChunkKeysReply with its first
// ChunkListMax incomplete or unresolved chunks.
type AuditReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

// Kind implements Message.
func (*AuditReplica) Kind() Kind { return kindAuditReplica }

// Fields implements Message.
func (m *AuditReplica) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
}
