package wire

import "github.com/ashlarfs/ashlar"

// InheritRebuild tells a syncing member that it becomes a copy of a replica with a rebuilt catalog, which may
// have lost chunks unnoticed. It exists since 0.14.0. Answer: Empty.
//
//wire:message 1136
type InheritRebuild struct {
	Attempt
	RebuiltIn  ashlar.Epoch
	Uncompared []ashlar.DiskID `wire:"AwaitedMax"` // absent disks that may have those chunks
}
