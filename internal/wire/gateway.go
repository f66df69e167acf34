package wire

const (
	kindListTargetSessions Kind = 224
	kindTargetSessions     Kind = 225
	kindEndTargetSession   Kind = 226
	kindAwaitTargets       Kind = 227
	kindReloadExports      Kind = 1031
	kindDrainForwards      Kind = 1462
	kindYieldImage         Kind = 1463
)

var (
	_ = register[ListTargetSessions]()
	_ = register[TargetSessions]()
	_ = register[EndTargetSession]()
	_ = register[AwaitTargets]()
	_ = register[ReloadExports]()
	_ = register[DrainForwards]()
	_ = register[YieldImage]()
)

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
type ListTargetSessions struct {
	After uint16
}

// Kind implements Message.
func (*ListTargetSessions) Kind() Kind { return kindListTargetSessions }

// Fields implements Message.
func (m *ListTargetSessions) Fields(c *Codec) { U16(c, &m.After) }

// TargetSessions are iSCSI sessions in the order of their numbers; others follow
// if More.
type TargetSessions struct {
	Sessions []TargetSession
	More     bool
}

// Kind implements Message.
func (*TargetSessions) Kind() Kind { return kindTargetSessions }

// Fields implements Message.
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
type EndTargetSession struct {
	Target     string
	ID         uint16
	All        bool
	Connection uint16
}

// Kind implements Message.
func (*EndTargetSession) Kind() Kind { return kindEndTargetSession }

// Fields implements Message.
func (m *EndTargetSession) Fields(c *Codec) {
	Text(c, &m.Target, iscsiNameMax)
	U16(c, &m.ID)
	Bool(c, &m.All)
	U16(c, &m.Connection)
}

// AwaitTargets is answered when a gateway serves what was configured by the change
// of that number. Answer: Empty.
type AwaitTargets struct {
	Changes uint64
}

// Kind implements Message.
func (*AwaitTargets) Kind() Kind { return kindAwaitTargets }

// Fields implements Message.
func (m *AwaitTargets) Fields(c *Codec) { U64(c, &m.Changes) }

// ReloadExports makes a gateway read and apply the NFS configuration, since 0.12.0. Answer: Empty.
type ReloadExports struct{}

// Kind implements Message.
func (*ReloadExports) Kind() Kind { return kindReloadExports }

// Fields implements Message.
func (*ReloadExports) Fields(*Codec) {}

// DrainForwards makes a gateway reject the forwarding tokens that it has issued so far, and finish the
// forwarded commands that it has accepted, since 0.14.0. Answer: Empty.
type DrainForwards struct{}

// Kind implements Message.
func (*DrainForwards) Kind() Kind { return kindDrainForwards }

// Fields implements Message.
func (*DrainForwards) Fields(*Codec) {}

// YieldImage makes a gateway release an image briefly, since 0.14.0. It fails with ashlar.Busy if the
// image may have an iSCSI session on any gateway. Answer: Empty.
type YieldImage struct {
	UUID string
}

// Kind implements Message.
func (*YieldImage) Kind() Kind { return kindYieldImage }

// Fields implements Message.
func (m *YieldImage) Fields(c *Codec) { Text(c, &m.UUID, DocumentNameMax) }
