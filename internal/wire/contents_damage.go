package wire

import "github.com/ashlarfs/ashlar"

// Messages by which a reconciliation chooses among damaged replicas. They exist since 0.14.0.

// ListRebuiltGroups asks a chunkserver which replicas of a disk may lack chunks after a rebuild of the
// catalog. Answer: RebuiltGroups.
//
//wire:message 1194
type ListRebuiltGroups struct{ Disk UUID }

// RebuiltGroups lists the groups of these replicas.
//
//wire:message 1195
type RebuiltGroups struct {
	Groups []ashlar.PGID `wire:"nodeGroups"`
}

// GetContentEpoch asks when a chunk last changed. Answer: ContentEpoch.
//
//wire:message 1196
type GetContentEpoch GetContentEnd

// ContentEpoch has the epoch that the disk's catalog records for the chunk's last change, or 0.
//
//wire:message 1197
type ContentEpoch struct{ Epoch ashlar.Epoch }
