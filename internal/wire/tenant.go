package wire

import "github.com/ashlarfs/ashlar"

const (
	kindTenancy Kind = 240 // no message: it stands before the body of an Operation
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

// Tenant is the masters' record of a client of gateways, which outlives each of them. One session at a
// time is its host, and acts for it.
//
//wire:message 243
type Tenant struct {
	Turn
	At, Name string           `wire:"TenantNameMax"` // the address that it uses, and who it is there
	Label    string           `wire:"TenantNameMax"` // what people are shown
	Host     ashlar.SessionID // 0 for none
	// Keep has it stay without a host for as long as it holds locks or files.
	Keep bool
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
	Value        []byte `wire:"NoteMax"`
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
	t.Turn.Fields(c)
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
//
//wire:message 241
type FindTenant struct {
	ID       ashlar.SessionID
	At, Name string `wire:"TenantNameMax"`
	Want     bool
}

// TakeTenant makes the session the host of a tenant, in a new turn. It is Busy until the last host has left it,
// or is closed or fenced (I-7). With a Label one is made if there is none. Answer: Tenant.
//
//wire:message 242 change
type TakeTenant struct {
	At, Name, Label string `wire:"TenantNameMax"`
	Keep            bool
}

// LeaveTenant puts last notes and ends a turn. Answer: Empty.
//
//wire:message 244 change
type LeaveTenant struct{ Notes }

// ClearTenant removes some of a tenant's notes, lowest first, or else of its locks; with Forget the tenant goes
// with the last. Answer: TenantAnswer, whether all is gone.
//
//wire:message 245 change
type ClearTenant struct{ Forget bool }

// TenantAnswer is yes or no.
//
//wire:message 246
type TenantAnswer struct{ Yes bool }

// Wanted is tenants of a session that others wait for.
//
//wire:message 248
type Wanted struct {
	Turns []Turn `wire:"TenantsMax"`
}

// WatchTenants waits a while until others than the known tenants are wanted. Answer: Wanted, with all that are.
//
//wire:message 247
type WatchTenants struct{ Known Wanted }

// ListTenants asks for tenants from an ID on. Answer: TenantList, which is empty at the end.
//
//wire:message 249
type ListTenants struct {
	From ashlar.SessionID
	// Count asks for what each has, too: that is to read all of it.
	Count bool
}

// TenantStatus is a tenant with the name of its host, and how many files it has open and has locks of.
type TenantStatus struct {
	Tenant
	HostName      string `wire:"textMax"`
	Opens, Locked uint32
}

// TenantList answers ListTenants.
//
//wire:message 250
type TenantList struct {
	List []TenantStatus `wire:"TenantsMax"`
}

// GetNotes asks for a tenant's notes from a key on. Answer: Notes, fewer than NotesMax at the end.
//
//wire:message 251
type GetNotes struct{ From uint64 }

// Notes is some of a tenant's.
//
//wire:message 252
type Notes struct {
	List []Note `wire:"NotesMax"`
}

// PutNotes puts and deletes notes. It is refused as Busy if one is for what another open file denies, or denies
// what another is for. Answer: Empty.
//
//wire:message 253 change
type PutNotes struct{ Notes }

// TestShare asks whether an open file denies an access. Answer: TenantAnswer.
//
//wire:message 254
type TestShare struct {
	Inode  ashlar.Inode
	Access Share
}

// TestHeld asks whether an owner of a tenant holds POSIX locks of a file. Answer: TenantAnswer.
//
//wire:message 255
type TestHeld struct {
	Inode ashlar.Inode
	Owner uint64
}
