package wire

import "github.com/ashlarfs/ashlar"

const (
	kindLabelTenant Kind = 720
	kindFindHome    Kind = 721
)

var (
	_ = registerChange[LabelTenant]()
	_ = register[FindHome]()
)

// CompactInodes is the bit of Attr.Flags that marks the root directory of a volume whose inode numbers are
// shown relative to the root's. The bit is that of ashlar.Linkable, which only files have.
const CompactInodes = ashlar.Linkable

// LabelTenant replaces the label of an NFS client record, because the client now calls from another address.
// It needs a Tenancy. Since 0.8.0. Answer: Empty.
type LabelTenant struct {
	Label string
	// Displaced says that another machine has taken over the client's name. The leader logs an event.
	Displaced bool
}

// Kind implements Message.
func (*LabelTenant) Kind() Kind { return kindLabelTenant }

// Fields implements Message.
func (m *LabelTenant) Fields(c *Codec) {
	Text(c, &m.Label, TenantNameMax)
	Bool(c, &m.Displaced)
}

// FindHome asks for the directory that holds the first name of an inode. It fails as NotExist for the root of
// a volume, and if that name was removed. Since 0.8.0. Answer: Entry, without a lease.
type FindHome struct{ Inode ashlar.Inode }

// Kind implements Message.
func (*FindHome) Kind() Kind { return kindFindHome }

// Fields implements Message.
func (m *FindHome) Fields(c *Codec) { U64(c, &m.Inode) }
