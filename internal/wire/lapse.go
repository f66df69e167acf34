package wire

import "github.com/ashlarfs/ashlar"

const (
	kindLapseTenant Kind = 640
	kindListLapses  Kind = 641
	kindLapseList   Kind = 642
)

var (
	_ = registerChange[LapseTenant]()
	_ = register[ListLapses]()
	_ = register[LapseList]()
)

// LapseTenant records that the lease of a tenant's client has lapsed, or that the client is back.
// The leader removes a lapsed tenant as soon as one of its locks or open files conflicts with a
// request. The host's next operation for the tenant then fails as Fenced. Answer: Empty.
type LapseTenant struct{ Lapsed bool }

// Kind implements Message.
func (*LapseTenant) Kind() Kind { return kindLapseTenant }

// Fields implements Message.
func (m *LapseTenant) Fields(c *Codec) { Bool(c, &m.Lapsed) }

// Lapse records that the lease of a tenant's client has lapsed. It is valid only in its turn.
type Lapse struct {
	Turn
	Since int64 // nanoseconds since 1970
}

// CodeLapse codes a lapse.
func CodeLapse(c *Codec, l *Lapse) {
	codeTurn(c, &l.Turn)
	I64(c, &l.Since)
}

// ListLapses asks for the lapses of the tenants from an ID on. Answer: LapseList, which is empty at the end.
type ListLapses struct{ From ashlar.SessionID }

// Kind implements Message.
func (*ListLapses) Kind() Kind { return kindListLapses }

// Fields implements Message.
func (m *ListLapses) Fields(c *Codec) { U64(c, &m.From) }

// LapseList answers ListLapses.
type LapseList struct{ List []Lapse }

// Kind implements Message.
func (*LapseList) Kind() Kind { return kindLapseList }

// Fields implements Message.
func (m *LapseList) Fields(c *Codec) { List(c, &m.List, TenantsMax, CodeLapse) }
