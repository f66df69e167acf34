package wire

// Limits of what a gateway tells.
const (
	// TargetSessionsPage is the most iSCSI sessions in one answer.
	TargetSessionsPage = 64
	targetConnections  = 64
	targetUnits        = 256
	iscsiNameMax       = 255
)

// ListTargetSessions asks a gateway for its iSCSI sessions that are numbered
// above After. Answer: TargetSessions.
//
//wire:message 224
type ListTargetSessions struct {
	After uint16
}

// TargetSessions are iSCSI sessions in the order of their numbers; others follow
// if More.
//
//wire:message 225
type TargetSessions struct {
	Sessions []TargetSession
	More     bool
}

func (m *TargetSessions) Fields(c *Codec) {
	List(c, &m.Sessions, TargetSessionsPage, func(c *Codec, s *TargetSession) {
		Text(c, &s.Target, iscsiNameMax)
		U16(c, &s.ID)
		Text(c, &s.Initiator, iscsiNameMax)
		Text(c, &s.Alias, iscsiNameMax)
		I64(c, &s.Since)
		List(c, &s.Connections, targetConnections, func(c *Codec, t *TargetConnection) {
			U16(c, &t.ID)
			Text(c, &t.From, iscsiNameMax)
			Text(c, &t.To, iscsiNameMax)
			for _, n := range []*uint64{&t.ReceivedBytes, &t.SentBytes, &t.DataOut, &t.DataIn, &t.Commands, &t.Responses} {
				U64(c, n)
			}
		})
		List(c, &s.Units, targetUnits, func(c *Codec, u *UnitUse) {
			U16(c, &u.LUN)
			U64(c, &u.Reads)
			U64(c, &u.ReadBytes)
			U64(c, &u.Writes)
			U64(c, &u.WriteBytes)
			U64(c, &u.Errors)
		})
	})
	Bool(c, &m.More)
}

// EndTargetSession has a gateway close a connection of an iSCSI session, or all
// of them; the initiator may log in again. Answer: Empty.
//
//wire:message 226
type EndTargetSession struct {
	Target     string `wire:"iscsiNameMax"`
	ID         uint16
	All        bool
	Connection uint16
}

// AwaitTargets is answered when a gateway serves what was configured by the change
// of that number. Answer: Empty.
//
//wire:message 227
type AwaitTargets struct {
	Changes uint64
}

// ReloadExports makes a gateway read and apply the NFS configuration. Answer: Empty.
//
//wire:message 1031
type ReloadExports struct{}

// DrainForwards makes a gateway reject the forwarding tokens that it has issued so far, and finish the
// forwarded commands that it has accepted. Answer: Empty.
//
//wire:message 1462
type DrainForwards struct{}

// YieldImage makes a gateway release an image briefly. It fails with ashlar.Busy if the
// image may have an iSCSI session on any gateway. Answer: Empty.
//
//wire:message 1463
type YieldImage struct {
	UUID string `wire:"DocumentNameMax"`
}

// Limits of forwarded commands.
const (
	cdbMax       = 260
	senseMax     = 252
	unitStateMax = 1 << 20
	// ForwardMore is the most data of a command beside the payload.
	ForwardMore = 2 << 20
)

// GreetGateway announces an incarnation of a gateway to every other gateway, about twice a second. Answer:
// ForwardingToken, once no command of an earlier incarnation is running.
//
//wire:message 228
type GreetGateway struct {
	From        string `wire:"ashlar.NameMax"` // the node's name
	Incarnation uint64 // higher than all before
	Port        uint16 // its relative target port
}

// ForwardingToken lets a gateway forward commands for a short time. Token is the time of the issuing gateway,
// which judges the token's age by its own clock. Timestamp is later than all commands that had finished there.
//
//wire:message 229
type ForwardingToken struct {
	Incarnation uint64
	Token       int64
	Timestamp   uint64
}

// Forward has the gateway that owns an image execute a command for a nexus of
// another. Answer: Forwarded.
//
//wire:message 230
type Forward struct {
	From        string `wire:"ashlar.NameMax"` // as in GreetGateway
	Incarnation uint64
	To          uint64 // the incarnation that has issued the token
	Token       int64  // the newest when the command had been read from the initiator
	ID          uint64 // for Withdraw and StillWaits
	// Since is a Timestamp of the owner that had passed when the initiator sent the command,
	// 0 if none is known, and Lost how many changes that From has sent were not answered.
	Since uint64
	Lost  uint64
	// DelegatedReads is how many reads of the image From has done itself since it last said so.
	DelegatedReads uint32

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
	ForwardLate  ForwardOutcome = 4 // the token is too old, or from another incarnation
	ForwardWait  ForwardOutcome = 5 // send it again after DelayMs, as Admitted
)

// Forwarded is what a command came to.
//
//wire:message 231
type Forwarded struct {
	Outcome   ForwardOutcome
	DelayMs   uint32
	Status    uint8
	Sense     []byte `wire:"senseMax"`
	Transfer  uint64
	State     []byte `wire:"unitStateMax"` // of the logical unit, if it is later than Revision
	Size      uint64 // of the image
	Timestamp uint64 // as in ForwardingToken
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
	From        string `wire:"ashlar.NameMax"`
	Incarnation uint64
	ID          uint64
}

// StillWaits asks a gateway whether the initiator still waits for a forwarded command. Answer: Empty, or an
// error if that is not certain.
//
//wire:message 233
type StillWaits struct {
	Incarnation uint64
	ID          uint64
}

// ReadNoMore has a gateway ask the owners of images again before it reads any: what it was
// allowed before counts for nothing from then on. Answer: Empty.
//
//wire:message 234
type ReadNoMore struct{}
