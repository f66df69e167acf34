package wire

import "github.com/ashlarfs/ashlar"

const kindMemberProgress Kind = 800

var _ = register[MemberProgress]()

// MemberProgress asks a member whether it is syncing data of a group and still makes progress
// (since 0.9.0). Answer: Empty, or NotReady if it does not.
type MemberProgress struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

// Kind implements Message.
func (*MemberProgress) Kind() Kind { return kindMemberProgress }

// Fields implements Message.
func (m *MemberProgress) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
}
