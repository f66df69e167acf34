package wire

import "github.com/ashlarfs/ashlar"

// WatchStep is what a WatchVolume does.
type WatchStep uint8

// The values of WatchStep. WatchCheck and WatchResume fail with ashlar.Conflict unless the volume has a
// watch with the same owner, and no other client has changed the volume.
const (
	WatchBegin  WatchStep = iota // replaces any watch of the volume
	WatchCheck                   // changes nothing
	WatchResume                  // makes the sender the watch's client
	WatchEnd                     // ignores a watch with another owner
)

// WatchVolume makes the masters record whether any client but the sender changes a volume. After such a
// change, a CreateSnapshot with the same Owner fails with ashlar.Conflict. The message exists since
// 0.16.0, and is the body of an Operation. Answer: Empty.
//
//wire:message 1780 change
type WatchVolume struct {
	Volume ashlar.VolumeID
	Owner  string `wire:"ashlar.NameMax"`
	Step   WatchStep
}
