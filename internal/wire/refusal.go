package wire

// Messages by which a chunkserver learns which of its disks the masters refuse. They exist since 0.8.0.
const (
	kindCheckDisks   Kind = 574
	kindRefusedDisks Kind = 575
)

var (
	_ = register[CheckDisks]()
	_ = register[RefusedDisks]()
)

// CheckDisks asks the leader which disks it would refuse in a registration. Answer: RefusedDisks.
type CheckDisks struct {
	Node  string
	Disks []OfferedDisk
}

// OfferedDisk has what Register and CheckPositions say of a disk.
type OfferedDisk struct {
	DiskInfo
	Position Position
	Used     bool // as in DiskPosition
}

// Kind implements Message.
func (*CheckDisks) Kind() Kind { return kindCheckDisks }

// Fields implements Message.
func (m *CheckDisks) Fields(c *Codec) {
	Text(c, &m.Node, textMax)
	List(c, &m.Disks, DisksMax, func(c *Codec, d *OfferedDisk) {
		diskInfo(c, &d.DiskInfo)
		CodePosition(c, &d.Position)
		Bool(c, &d.Used)
	})
}

// RefusedDisks lists the disks with which a chunkserver cannot register.
type RefusedDisks struct{ Disks []RefusedDisk }

// RefusedDisk is a disk that the masters refuse.
type RefusedDisk struct {
	UUID        UUID
	Cause, Next string // for the administrator
}

// refusalTextMax bounds the texts of a RefusedDisk.
const refusalTextMax = 16 << 10

// Kind implements Message.
func (*RefusedDisks) Kind() Kind { return kindRefusedDisks }

// Fields implements Message.
func (m *RefusedDisks) Fields(c *Codec) {
	List(c, &m.Disks, DisksMax, func(c *Codec, d *RefusedDisk) {
		Fixed(c, d.UUID[:])
		Text(c, &d.Cause, refusalTextMax)
		Text(c, &d.Next, refusalTextMax)
	})
}
