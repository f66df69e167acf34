package wire

import "github.com/ashlarfs/ashlar"

const (
	kindTenancy      Kind = 240 // no message: it stands before the body of an Operation
	kindFindTenant   Kind = 241
	kindTakeTenant   Kind = 242
	kindTenant       Kind = 243
	kindLeaveTenant  Kind = 244
	kindClearTenant  Kind = 245
	kindTenantAnswer Kind = 246
	kindWatchTenants Kind = 247
	kindWanted       Kind = 248
	kindListTenants  Kind = 249
	kindTenantList   Kind = 250
	kindGetNotes     Kind = 251
	kindNotes        Kind = 252
	kindPutNotes     Kind = 253
	kindTestShare    Kind = 254
	kindTestHeld     Kind = 255
)

var (
	_ = register[FindTenant]()
	_ = registerChange[TakeTenant]()
	_ = register[Tenant]()
	_ = registerChange[LeaveTenant]()
	_ = registerChange[ClearTenant]()
	_ = register[TenantAnswer]()
	_ = register[WatchTenants]()
	_ = register[Wanted]()
	_ = register[ListTenants]()
	_ = register[TenantList]()
	_ = register[GetNotes]()
	_ = register[Notes]()
	_ = registerChange[PutNotes]()
	_ = register[TestShare]()
	_ = register[TestHeld]()
)

// Limits of this conversation.
const (
	NoteMax       = 5 << 10 // bytes of a note's value
	NotesMax      = 112     // in one message, which fits an entry of the log
	TenantsMax    = 256     // in one message
	TenantNameMax = 1100    // bytes of an address, a name or a label
)

// Turn is a tenant, and which of its stays with a host is meant.
type Turn struct {
	// ID is a number that no session has: the tenant's locks are those of that session.
	ID     ashlar.SessionID
	Number uint32
}

func codeTurn(c *Codec, t *Turn) {
	U64(c, &t.ID)
	U32(c, &t.Number)
}

// Tenant is the masters' record of a client of gateways, which outlives each of them. One session at a
// time is its host, and acts for it.
type Tenant struct {
	Turn
	At, Name string           // the address that it uses, and who it is there
	Label    string           // what people are shown
	Host     ashlar.SessionID // 0 for none
	// Keep has it stay without a host for as long as it holds locks or files.
	Keep bool
}

// Kind implements Message.
func (*Tenant) Kind() Kind { return kindTenant }

// Fields implements Message.
func (m *Tenant) Fields(c *Codec) {
	codeTurn(c, &m.Turn)
	Text(c, &m.At, TenantNameMax)
	Text(c, &m.Name, TenantNameMax)
	Text(c, &m.Label, TenantNameMax)
	U64(c, &m.Host)
	Bool(c, &m.Keep)
}

// Share is what an open file is for, or what it denies others.
type Share uint8

// The bits of a Share, which are those of NFS.
const (
	ShareRead  Share = 1
	ShareWrite Share = 2
)

// Note is something that a host keeps with a tenant for the next one. Masters know nothing of its value; one
// without a value is deleted. With an inode it is an open file, which stays when its last name goes.
type Note struct {
	Key          uint64
	Inode        ashlar.Inode
	Access, Deny Share
	Value        []byte
}

// CodeNote codes a note.
func CodeNote(c *Codec, n *Note) {
	U64(c, &n.Key)
	U64(c, &n.Inode)
	U8(c, &n.Access)
	U8(c, &n.Deny)
	Blob(c, &n.Value, NoteMax)
}

// Tenancy says for whom an operation is done: it is refused as Fenced unless the session is the host in that
// turn. A Value becomes the note of Key if the operation succeeds, as one change with it; of an answer that is
// an Entry the inode (u64) and its generation (u32) are appended, zeros otherwise.
type Tenancy struct {
	Turn
	Key   uint64
	Value []byte
}

// ResultSize is how many bytes are appended to the value of a Tenancy.
const ResultSize = 12

// codeTenancy codes the tenancy of an operation, which takes no room if there is none.
func codeTenancy(c *Codec, t *Tenancy) {
	kind := kindTenancy
	if c.reading {
		next := Codec{b: c.b, reading: true}
		if U16(&next, &kind); next.err != nil || kind != kindTenancy {
			return
		}
	} else if t.ID == 0 {
		return
	}
	U16(c, &kind)
	codeTurn(c, &t.Turn)
	U64(c, &t.Key)
	Blob(c, &t.Value, NoteMax-ResultSize)
	if t.ID == 0 {
		c.Fail("the ID of the NFS client record is missing")
	}
}

// OfTenant tells whether an operation may have a Tenancy. The rest is the host's own business: leases, and
// the data under them.
func OfTenant(body Message) bool {
	switch body.(type) {
	case *Make, *Link, *Remove, *Rename, *SetAttr, *SetXattr, *RemoveXattr, *Clone, *CloneInto, *SetLock, *WaitLock, *TestLock,
		*LeaveTenant, *LapseTenant, *ClearTenant, *GetNotes, *PutNotes, *LabelTenant, *TestHeld, *Delegate, *WatchLock:
		return true
	}
	return false
}

// FindTenant asks for a tenant by ID or, if that is 0, by address and name. With Want another session that is
// its host is asked to leave it, and the answer waits for that a while. Answer: Tenant.
type FindTenant struct {
	ID       ashlar.SessionID
	At, Name string
	Want     bool
}

// Kind implements Message.
func (*FindTenant) Kind() Kind { return kindFindTenant }

// Fields implements Message.
func (m *FindTenant) Fields(c *Codec) {
	U64(c, &m.ID)
	Text(c, &m.At, TenantNameMax)
	Text(c, &m.Name, TenantNameMax)
	Bool(c, &m.Want)
}

// TakeTenant makes the session the host of a tenant, in a new turn. It is Busy until the last host has left it,
// or is closed or fenced (I-7). With a Label one is made if there is none. Answer: Tenant.
type TakeTenant struct {
	At, Name, Label string
	Keep            bool
}

// Kind implements Message.
func (*TakeTenant) Kind() Kind { return kindTakeTenant }

// Fields implements Message.
func (m *TakeTenant) Fields(c *Codec) {
	Text(c, &m.At, TenantNameMax)
	Text(c, &m.Name, TenantNameMax)
	Text(c, &m.Label, TenantNameMax)
	Bool(c, &m.Keep)
}

// LeaveTenant puts last notes and ends a turn. Answer: Empty.
type LeaveTenant struct{ Notes }

// Kind implements Message.
func (*LeaveTenant) Kind() Kind { return kindLeaveTenant }

// ClearTenant removes some of a tenant's notes, lowest first, or else of its locks; with Forget the tenant goes
// with the last. Answer: TenantAnswer, whether all is gone.
type ClearTenant struct{ Forget bool }

// Kind implements Message.
func (*ClearTenant) Kind() Kind { return kindClearTenant }

// Fields implements Message.
func (m *ClearTenant) Fields(c *Codec) { Bool(c, &m.Forget) }

// TenantAnswer is yes or no.
type TenantAnswer struct{ Yes bool }

// Kind implements Message.
func (*TenantAnswer) Kind() Kind { return kindTenantAnswer }

// Fields implements Message.
func (m *TenantAnswer) Fields(c *Codec) { Bool(c, &m.Yes) }

// Wanted is tenants of a session that others wait for.
type Wanted struct{ Turns []Turn }

// Kind implements Message.
func (*Wanted) Kind() Kind { return kindWanted }

// Fields implements Message.
func (m *Wanted) Fields(c *Codec) { List(c, &m.Turns, TenantsMax, codeTurn) }

// WatchTenants waits a while until others than the known tenants are wanted. Answer: Wanted, with all that are.
type WatchTenants struct{ Known Wanted }

// Kind implements Message.
func (*WatchTenants) Kind() Kind { return kindWatchTenants }

// Fields implements Message.
func (m *WatchTenants) Fields(c *Codec) { m.Known.Fields(c) }

// ListTenants asks for tenants from an ID on. Answer: TenantList, which is empty at the end.
type ListTenants struct {
	From ashlar.SessionID
	// Count asks for what each has, too: that is to read all of it.
	Count bool
}

// Kind implements Message.
func (*ListTenants) Kind() Kind { return kindListTenants }

// Fields implements Message.
func (m *ListTenants) Fields(c *Codec) {
	U64(c, &m.From)
	Bool(c, &m.Count)
}

// TenantStatus is a tenant with the name of its host, and how many files it has open and has locks of.
type TenantStatus struct {
	Tenant
	HostName      string
	Opens, Locked uint32
}

// TenantList answers ListTenants.
type TenantList struct{ List []TenantStatus }

// Kind implements Message.
func (*TenantList) Kind() Kind { return kindTenantList }

// Fields implements Message.
func (m *TenantList) Fields(c *Codec) {
	List(c, &m.List, TenantsMax, func(c *Codec, s *TenantStatus) {
		s.Fields(c)
		Text(c, &s.HostName, textMax)
		U32(c, &s.Opens)
		U32(c, &s.Locked)
	})
}

// GetNotes asks for a tenant's notes from a key on. Answer: Notes, fewer than NotesMax at the end.
type GetNotes struct{ From uint64 }

// Kind implements Message.
func (*GetNotes) Kind() Kind { return kindGetNotes }

// Fields implements Message.
func (m *GetNotes) Fields(c *Codec) { U64(c, &m.From) }

// Notes is some of a tenant's.
type Notes struct{ List []Note }

// Kind implements Message.
func (*Notes) Kind() Kind { return kindNotes }

// Fields implements Message.
func (m *Notes) Fields(c *Codec) { List(c, &m.List, NotesMax, CodeNote) }

// PutNotes puts and deletes notes. It is refused as Busy if one is for what another open file denies, or denies
// what another is for. Answer: Empty.
type PutNotes struct{ Notes }

// Kind implements Message.
func (*PutNotes) Kind() Kind { return kindPutNotes }

// TestShare asks whether an open file denies an access. Answer: TenantAnswer.
type TestShare struct {
	Inode  ashlar.Inode
	Access Share
}

// Kind implements Message.
func (*TestShare) Kind() Kind { return kindTestShare }

// Fields implements Message.
func (m *TestShare) Fields(c *Codec) {
	U64(c, &m.Inode)
	U8(c, &m.Access)
}

// TestHeld asks whether an owner of a tenant holds POSIX locks of a file. Answer: TenantAnswer.
type TestHeld struct {
	Inode ashlar.Inode
	Owner uint64
}

// Kind implements Message.
func (*TestHeld) Kind() Kind { return kindTestHeld }

// Fields implements Message.
func (m *TestHeld) Fields(c *Codec) {
	U64(c, &m.Inode)
	U64(c, &m.Owner)
}
