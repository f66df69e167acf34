package wire

import "github.com/ashlarfs/ashlar"

// These messages exist since 0.14.0.

// FindUpwardMerge asks the leader whether a layer may have been merged into its child. Answer: UpwardMerge.
//
//wire:message 1192
type FindUpwardMerge struct{ Layer, Into ashlar.LayerID }

// UpwardMerge says whether any replica may have made a step of that merge.
//
//wire:message 1193
type UpwardMerge struct{ Possible bool }
