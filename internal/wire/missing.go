package wire

import "github.com/ashlarfs/ashlar"

// ReportMissingFiles lists the disks of a chunkserver that have chunk files to restore, since 0.14.0. It
// replaces the previous report. Answer: Empty.
//
//wire:message 1190
type ReportMissingFiles struct {
	Session ashlar.SessionID
	Disks   []UUID `wire:"DisksMax"`
}

// AuditReplica has a member search for deleted chunk files, since 0.14.0. Answer: ChunkKeysReply with its first
// ChunkListMax incomplete or unresolved chunks.
//
//wire:message 1191
type AuditReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}
