package wire

import "github.com/ashlarfs/ashlar"

// Messages by which masters find each other, and by which one master restarts the cluster alone. They exist
// since 0.7.0. docs/internals/protocol/membership.md describes their use.
const (
	kindGetMembership Kind = 580
	kindMembership    Kind = 581
	kindForceQuorum   Kind = 582
	kindForcedQuorum  Kind = 583
	kindGetForceState Kind = 584
)

var (
	_ = register[GetMembership]()
	_ = register[Membership]()
	_ = register[ForceQuorum]()
	_ = register[ForcedQuorum]()
	_ = register[GetForceState]()
)

// GetMembership asks a master who it is and which masters it knows. Answer: Membership.
type GetMembership struct {
	Addr string // where the asking master listens, "" for a client
}

// Kind implements Message.
func (*GetMembership) Kind() Kind { return kindGetMembership }

// Fields implements Message.
func (m *GetMembership) Fields(c *Codec) { Text(c, &m.Addr, textMax) }

// Membership is one master's view of the group. Only Name and Addr are set if the master has no metadata.
type Membership struct {
	Name, Addr string
	Member     ashlar.MemberID
	History    ashlar.History
	// Term is 0 while the master is stopped, and while its log is empty.
	Term    uint64
	Leads   bool
	Masters []MasterAddr
}

// Kind implements Message.
func (*Membership) Kind() Kind { return kindMembership }

// Fields implements Message.
func (m *Membership) Fields(c *Codec) {
	Text(c, &m.Name, ashlar.NameMax)
	Text(c, &m.Addr, textMax)
	U64(c, &m.Member)
	U32(c, &m.History)
	U64(c, &m.Term)
	Bool(c, &m.Leads)
	List(c, &m.Masters, MastersMax, masterAddr)
}

// ForceQuorum asks the master Name to restart the cluster as its only master. Answer: ForcedQuorum.
type ForceQuorum struct {
	Name string
	// DryRun asks only for the checks and the answer.
	DryRun bool
}

// Kind implements Message.
func (*ForceQuorum) Kind() Kind { return kindForceQuorum }

// Fields implements Message.
func (m *ForceQuorum) Fields(c *Codec) {
	Text(c, &m.Name, ashlar.NameMax)
	Bool(c, &m.DryRun)
}

// ForcedQuorum says what a ForceQuorum gives up.
type ForcedQuorum struct {
	LastChange int64  // time of the newest change that the master has applied, in nanoseconds since 1970
	Missing    uint64 // number of later log entries that a disk has recorded
	// Dropped are the other masters.
	Dropped []MasterAddr
	// Silent are the chunkservers that could not be asked.
	Silent []string
}

// SilentMax bounds ForcedQuorum.Silent.
const SilentMax = 1024

// Kind implements Message.
func (*ForcedQuorum) Kind() Kind { return kindForcedQuorum }

// Fields implements Message.
func (m *ForcedQuorum) Fields(c *Codec) {
	I64(c, &m.LastChange)
	U64(c, &m.Missing)
	List(c, &m.Dropped, MastersMax, masterAddr)
	List(c, &m.Silent, SilentMax, func(c *Codec, s *string) { Text(c, s, ashlar.NameMax) })
}

// GetForceState asks a master for the progress of a ForceQuorum. It exists since 0.8.0. Answer: JobState,
// which is empty if none is running.
type GetForceState struct{}

// Kind implements Message.
func (*GetForceState) Kind() Kind { return kindGetForceState }

// Fields implements Message.
func (*GetForceState) Fields(*Codec) {}
