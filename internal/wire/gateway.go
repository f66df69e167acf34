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

// ReloadExports makes a gateway read and apply the NFS configuration, since 0.12.0. Answer: Empty.
//
//wire:message 1031
type ReloadExports struct{}

// DrainForwards makes a gateway reject the forwarding tokens that it has issued so far, and finish the
// forwarded commands that it has accepted, since 0.14.0. Answer: Empty.
//
//wire:message 1462
type DrainForwards struct{}

// YieldImage makes a gateway release an image briefly, since 0.14.0. It fails with ashlar.Busy if the
// image may have an iSCSI session on any gateway. Answer: Empty.
//
//wire:message 1463
type YieldImage struct {
	UUID string `wire:"DocumentNameMax"`
}
