package wire

import "github.com/ashlarfs/ashlar"

const (
	kindInheritLeases   Kind = 1700
	kindInheritedLeases Kind = 1701
)

var (
	_ = register[InheritLeases]()
	_ = register[InheritedLeases]()
)

// InheritMax is the most inodes in one InheritLeases.
const InheritMax = 32 << 10

// InheritLeases ends Session, whose process has died, and returns when it is fenced (I-7). Its
// exclusive leases on Inodes pass to the caller, so no other client sees these inodes before the
// caller has completed their buffered changes. A session of another key counts as ended already.
// Answer: InheritedLeases.
type InheritLeases struct {
	Session ashlar.SessionID
	Inodes  []ashlar.Inode
}

// Kind implements Message.
func (*InheritLeases) Kind() Kind { return kindInheritLeases }

// Fields implements Message.
func (m *InheritLeases) Fields(c *Codec) {
	U64(c, &m.Session)
	U64s(c, &m.Inodes, InheritMax)
}

// InheritedLeases lists the requested inodes on which the caller holds an exclusive lease.
type InheritedLeases struct {
	Inodes []ashlar.Inode
}

// Kind implements Message.
func (*InheritedLeases) Kind() Kind { return kindInheritedLeases }

// Fields implements Message.
func (m *InheritedLeases) Fields(c *Codec) { U64s(c, &m.Inodes, InheritMax) }
