package wire

import "github.com/ashlarfs/ashlar"

// Both messages exist since 0.12.0, and are bodies of an Operation.
const (
	kindCheckBase     Kind = 1020
	kindReportRestore Kind = 1021
)

var (
	_ = register[CheckBase]()
	_ = registerChange[ReportRestore]()
)

// CheckBase fails with ashlar.Conflict if a recovery may have changed a snapshot since it was taken.
// Answer: Empty.
type CheckBase struct {
	// Inode is the root of a volume's snapshot, or the data file of an image's snapshot.
	Inode ashlar.Inode
	// Snapshot is the ID of a volume's snapshot, or 0.
	Snapshot uint64
}

// Kind implements Message.
func (*CheckBase) Kind() Kind { return kindCheckBase }

// Fields implements Message.
func (m *CheckBase) Fields(c *Codec) {
	U64(c, &m.Inode)
	U64(c, &m.Snapshot)
}

// ReportRestore adds an event for a restore that a client performs with ordinary operations. Answer: Empty.
type ReportRestore struct {
	Stream bool // the source is a backup or a stream, and not a snapshot of this cluster
	Source string
	Target string
}

// Kind implements Message.
func (*ReportRestore) Kind() Kind { return kindReportRestore }

// Fields implements Message.
func (m *ReportRestore) Fields(c *Codec) {
	Bool(c, &m.Stream)
	Text(c, &m.Source, EventTextMax)
	Text(c, &m.Target, EventTextMax)
}
