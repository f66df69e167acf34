package wire

import "github.com/ashlarfs/ashlar"

// StatusPageMax is the most placement groups in the reply to one GetStatusPage.
const StatusPageMax = 4096

// GetStatusPage is GetStatus for a part of the placement groups (since 0.9.0). The StatusReply lists the
// first Limit groups whose numbers are above After. It has the rest of the status only if After is 0.
//
//wire:message 850
type GetStatusPage struct {
	After ashlar.PGID
	Limit uint32 // at most StatusPageMax
}
