package wire

import "github.com/ashlarfs/ashlar"

const (
	kindReportMissingFiles Kind = 1190
)

var (
	_ = register[ReportMissingFiles]()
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
