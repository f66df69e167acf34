package wire

// Limits of forwarded commands.
const (
	cdbMax       = 260
	senseMax     = 252
	unitStateMax = 1 << 20
	// ForwardMore is the most data of a command beside the payload.
	ForwardMore = 2 << 20
)

// GreetGateway is what a gateway tells every other about twice a second: it is
// there, in this life. Answer: GatewayPass, when nothing of an earlier life is being
// executed any more.
//
//wire:message 228
type GreetGateway struct {
	From string `wire:"ashlar.NameMax"` // the node's name
	Life uint64 // higher than all before
	Port uint16 // its relative target port
}

// GatewayPass lets a gateway forward commands for a short time: the gateway that
// gave it judges by its own clock, whose time Pass is, whether it is too old. Moment
// is later than all that was over there then.
//
//wire:message 229
type GatewayPass struct {
	Life   uint64
	Pass   int64
	Moment uint64
}

// Forward has the gateway that owns an image execute a command for a nexus of
// another. Answer: Forwarded.
//
//wire:message 230
type Forward struct {
	From string `wire:"ashlar.NameMax"` // as in GreetGateway
	Life uint64
	To   uint64 // whose pass it is, by its life
	Pass int64  // the newest when the command had been read from the initiator
	ID   uint64 // for Withdraw and StillWaits
	// Since is a Moment of the owner that was over when the initiator sent the command,
	// 0 if none is known, and Lost how many changes that From has sent were not answered.
	Since uint64
	Lost  uint64
	// Beside is how many reads of the image From has done itself since it last said so.
	Beside uint32

	Unit      uint64 // which logical unit, by all that is configured of it
	Action    uint8
	Target    string `wire:"iscsiNameMax"`
	Initiator string `wire:"iscsiNameMax"`
	Port      uint16
	Revision  uint64
	Code      uint16
	// Admitted: it has waited for the limits of the logical unit already.
	Admitted bool

	LUN   uint64
	Tag   uint64
	CDB   []byte `wire:"cdbMax"`
	InMax uint32
	More  []byte `wire:"ForwardMore"` // data for the unit after what is in the payload
	Data  []byte `wire:"-"`           // payload: for the unit
}

func (m *Forward) Payload() []byte { return m.Data }

func (m *Forward) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// ForwardOutcome is what became of a forwarded command.
type ForwardOutcome uint8

// The outcomes. Only after ForwardDone anything has happened.
const (
	ForwardDone  ForwardOutcome = 1
	ForwardStale ForwardOutcome = 2 // there is a later State, which comes with it
	ForwardMoved ForwardOutcome = 3 // the image is not here
	ForwardLate  ForwardOutcome = 4 // the pass is too old, or of another life
	ForwardWait  ForwardOutcome = 5 // send it again after DelayMs, as Admitted
)

// Forwarded is what a command came to.
//
//wire:message 231
type Forwarded struct {
	Outcome  ForwardOutcome
	DelayMs  uint32
	Status   uint8
	Sense    []byte `wire:"senseMax"`
	Transfer uint64
	State    []byte `wire:"unitStateMax"` // of the logical unit, if it is later than Revision
	Size     uint64 // of the image
	Moment   uint64 // as in GatewayPass
	// Object, if it is not 0, lets who sent the command read this inode itself: for the
	// same unit, for a second after it had sent it, unless ReadNoMore comes.
	Object uint64
	Data   []byte `wire:"-"` // payload: from the unit
}

func (m *Forwarded) Payload() []byte { return m.Data }

func (m *Forwarded) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// Withdraw has a forwarded command be aborted, which is answered all the same.
// Answer: Empty.
//
//wire:message 232
type Withdraw struct {
	From string `wire:"ashlar.NameMax"`
	Life uint64
	ID   uint64
}

// StillWaits asks a gateway whether the initiator of a command that it has forwarded has
// not given it up. Answer: Empty, or an error if that is not sure.
//
//wire:message 233
type StillWaits struct {
	Life uint64
	ID   uint64
}

// ReadNoMore has a gateway ask the owners of images again before it reads any: what it was
// allowed before counts for nothing from then on. Answer: Empty.
//
//wire:message 234
type ReadNoMore struct{}
