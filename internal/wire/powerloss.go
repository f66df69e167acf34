package wire

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

const (
	kindReadPowerLoss Kind = 1134
	kindPowerLoss     Kind = 1135
)

var (
	_ = register[ReadPowerLoss]()
	_ = register[PowerLoss]()
)

// ReadPowerLoss asks an in-sync replica for the power loss from which it has recovered its placement group,
// since 0.14.0. Answer: PowerLoss.
type ReadPowerLoss struct{ Attempt }

// Kind implements Message.
func (*ReadPowerLoss) Kind() Kind { return kindReadPowerLoss }

// Fields implements Message.
func (m *ReadPowerLoss) Fields(c *Codec) { m.Attempt.fields(c) }

// PowerLoss says that a placement group accepted no write after Epoch and before Recovery. It says nothing
// if either is 0.
type PowerLoss struct {
	Epoch, Recovery ashlar.Epoch
	InSync          []ashlar.DiskID // in Epoch, if they are known
}

// Kind implements Message.
func (*PowerLoss) Kind() Kind { return kindPowerLoss }

// Fields implements Message.
func (m *PowerLoss) Fields(c *Codec) {
	U64(c, &m.Epoch)
	U64(c, &m.Recovery)
	U32s(c, &m.InSync, AwaitedMax)
}

// MissedNoSync reports whether a member was in sync until the whole group stopped, and not since.
// Either replica may have failed before it recorded the last epoch. That epoch then served no request.
func (m *PowerLoss) MissedNoSync(d ashlar.DiskID, lastInSync ashlar.Epoch) bool {
	return m.Epoch != 0 && lastInSync < m.Recovery && (lastInSync >= m.Epoch || slices.Contains(m.InSync, d))
}
