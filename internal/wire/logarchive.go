package wire

import "github.com/ashlarfs/ashlar"

// Messages of the log archive, since 0.12.0. docs/internals/protocol/backup.md describes their use.

// Limits of these messages.
const (
	LogRangesMax  = 256 // of one disk
	logEntriesMax = 1 << 18
)

// LogEntry is an entry of the masters' log. Data is empty if the entry changes no metadata.
type LogEntry struct {
	Term uint64
	Data []byte `wire:"BodyMax"`
}

// LogRange names the entries from First to Last.
type LogRange struct {
	History     ashlar.History
	First, Last uint64
}

// Contains reports whether the range has an entry.
func (r LogRange) Contains(h ashlar.History, index uint64) bool {
	return r.History == h && r.First <= index && index <= r.Last
}

// DiskLog describes the archive on one disk.
type DiskLog struct {
	UUID     UUID
	Required Position   // the newest LeaderPositions.Required that the disk has recorded
	Ranges   []LogRange `wire:"LogRangesMax"` // oldest first
}

// AppendLog durably adds entries to the archive on a disk. The disk ignores a batch that is empty, or
// whose first entry is not newer than its archive. Answer: LogState.
//
//wire:message 1150
type AppendLog struct {
	Disk    UUID
	History ashlar.History
	Leader  Position // at or after the last entry
	Backup  uint64   // the log index of the newest backup
	Batch   LogBatch
}

// LogState describes the archive on a disk after an AppendLog.
//
//wire:message 1151
type LogState struct {
	First, Last uint64 // the newest range without a gap; both are 0 if there is none
	Bytes       uint64 // of all segments
	// Crowded reports that the entries since the newest backup take more than half of the size limit.
	Crowded bool
}

// ListLogs asks a chunkserver for the archives on its working disks. Answer: LogList.
//
//wire:message 1152
type ListLogs struct{}

// LogList describes the archives of a chunkserver.
//
//wire:message 1153
type LogList struct {
	Disks []DiskLog `wire:"DisksMax"`
}

// ReadLog reads archived entries, beginning with the entry From. Answer: LogBatch.
//
//wire:message 1154
type ReadLog struct {
	Disk    UUID
	History ashlar.History
	From    uint64
}

// LogBatch is a sequence of committed entries of the masters' log.
//
//wire:message 1155
type LogBatch struct {
	First uint64 // the index of the first entry
	// Time is a cluster time at which the log had no entry after the batch, or 0.
	Time    int64
	Entries []LogEntry `wire:"logEntriesMax"`
}

// Next returns the index after the last entry.
func (m *LogBatch) Next() uint64 { return m.First + uint64(len(m.Entries)) }

// TrimLogs lets a chunkserver remove the archived entries that the oldest backup contains, and those
// of earlier histories. Answer: Empty.
//
//wire:message 1156
type TrimLogs struct {
	History ashlar.History
	Index   uint64
}

// ExchangePositions is CheckPositions with a longer answer: LeaderPositions.
//
//wire:message 1157
type ExchangePositions struct {
	DiskPositions
}

// LeaderPositions has the positions that a disk records.
//
//wire:message 1158
type LeaderPositions struct {
	Current Position
	// Required includes the decision for every freeze, truncation, merge and deletion that the leader
	// has sent. It is zero before the first of its term.
	Required Position
	// Unarchived reports that the log archive is in use and lacks Required.
	Unarchived bool
}

// GetContentEnd asks where the last byte of a chunk is that is not zero. Answer: ContentEnd.
//
//wire:message 1159
type GetContentEnd struct {
	Disk  UUID
	Group ashlar.PGID
	Chunk ChunkKey
}

// ContentEnd describes a chunk. Both fields are 0 if the chunk is unreadable.
//
//wire:message 1160
type ContentEnd struct {
	End      uint32 // the offset after that byte
	Modified int64  // see ChunkSummary
}

// ReleaseCleanup ends the hold that an inexact restore has put on deletions and merges. Answer: Empty.
//
//wire:message 1161
type ReleaseCleanup struct{}
