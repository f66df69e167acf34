package wire

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// ReadPowerLoss asks an in-sync replica for the power loss from which it has recovered its placement group,
// since 0.14.0. Answer: PowerLoss.
//
//wire:message 1134
type ReadPowerLoss struct{ Attempt }

// PowerLoss says that a placement group accepted no write after Epoch and before Recovery. It says nothing
// if either is 0.
//
//wire:message 1135
type PowerLoss struct {
	Epoch, Recovery ashlar.Epoch
	InSync          []ashlar.DiskID `wire:"AwaitedMax"` // in Epoch, if they are known
}

// MissedNoSync reports whether a member was in sync until the whole group stopped, and not since.
// Either replica may have failed before it recorded the last epoch. That epoch then served no request.
func (m *PowerLoss) MissedNoSync(d ashlar.DiskID, lastInSync ashlar.Epoch) bool {
	return m.Epoch != 0 && lastInSync < m.Recovery && (lastInSync >= m.Epoch || slices.Contains(m.InSync, d))
}
