package wire

import "github.com/ashlarfs/ashlar"

// MemberProgress asks a member whether it is syncing data of a group and still makes progress
// (since 0.9.0). Answer: Empty, or NotReady if it does not.
//
//wire:message 800
type MemberProgress struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}
