package wire

import "github.com/ashlarfs/ashlar"

const (
	kindLastLoss      Kind = 238
	kindLastLossReply Kind = 239
)

var (
	_ = register[LastLoss]()
	_ = register[LastLossReply]()
)

// LastLoss asks a primary when its group last lost unsynced writes. Answer: LastLossReply.
type LastLoss struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}

// Kind implements Message.
func (*LastLoss) Kind() Kind { return kindLastLoss }

// Fields implements Message.
func (m *LastLoss) Fields(c *Codec) {
	U64(c, &m.Session)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
}

// LastLossReply says that unsynced writes of epochs before Epoch may be lost.
type LastLossReply struct {
	Epoch ashlar.Epoch
}

// Kind implements Message.
func (*LastLossReply) Kind() Kind { return kindLastLossReply }

// Fields implements Message.
func (m *LastLossReply) Fields(c *Codec) { U64(c, &m.Epoch) }
