package wire

import "github.com/ashlarfs/ashlar"

// LastLoss asks a primary when its group last lost unsynced writes. Answer: LastLossReply.
//
//wire:message 238
type LastLoss struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}

// LastLossReply says that unsynced writes of epochs before Epoch may be lost.
//
//wire:message 239
type LastLossReply struct {
	Epoch ashlar.Epoch
}
