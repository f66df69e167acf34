package wire

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// Messages that store and manage metadata backups.
// docs/internals/protocol/backup.md describes their use.

// Limits of these messages.
const (
	BackupPieceMax  = 1 << 20 // bytes of a backup file in one message
	BackupFilesMax  = 1024    // files listed for one disk
	ChangedFilesMax = 256     // files in one page
	reportMax       = BodyMax - 64<<10
)

// BackupInfo identifies the state of the metadata that a backup holds.
type BackupInfo struct {
	Cluster ashlar.ClusterID
	History ashlar.History
	Index   uint64 // of the last applied log entry
	Time    int64  // by the leader's clock, nanoseconds since 1970
}

// BackupFile is a file in a directory of backups.
type BackupFile struct {
	ID    string `wire:"ashlar.NameMax"`
	Size  uint64
	Info  BackupInfo // zero if Error is set
	Error string     `wire:"textMax"` // why its header cannot be read
}

// BackupDisk is a data disk and the backups on it.
type BackupDisk struct {
	UUID UUID
	Dir  string `wire:"textMax+ashlar.NameMax"` // that holds the files
	Free uint64 // bytes, without the disk's reserve
	// WithDataDir says that the node's data directory is on the same file system.
	WithDataDir bool
	Files       []BackupFile `wire:"BackupFilesMax"`
}

// ListBackupFiles asks a chunkserver for the backups on its disks. Answer: BackupFiles.
//
//wire:message 520
type ListBackupFiles struct{}

// BackupFiles lists the working disks of a chunkserver.
//
//wire:message 521
type BackupFiles struct {
	Node  string       `wire:"ashlar.NameMax"`
	Disks []BackupDisk `wire:"DisksMax"`
}

// BackupAt names a backup file on a disk.
type BackupAt struct {
	Disk UUID
	ID   string `wire:"ashlar.NameMax"`
}

// WriteBackupFile appends a piece to a backup file. Offset 0 begins the file. With Last, the
// chunkserver syncs the file and gives it its name. Answer: Empty.
//
//wire:message 522
type WriteBackupFile struct {
	BackupAt
	Off  uint64
	Data []byte `wire:"BackupPieceMax"`
	Last bool
}

// ReadBackupFile reads a piece of a backup file. Answer: BackupData.
//
//wire:message 523
type ReadBackupFile struct {
	BackupAt
	Off uint64
}

// BackupData is a piece of a backup file. It is empty at the end of the file.
//
//wire:message 524
type BackupData struct {
	Data []byte `wire:"BackupPieceMax"`
}

// RemoveBackupFile removes a backup file, complete or not. Answer: Empty.
//
//wire:message 525
type RemoveBackupFile struct{ BackupAt }

// ListMetadataBackups asks any master for the backups that it can find. Answer: MetadataBackups.
//
//wire:message 526
type ListMetadataBackups struct{}

// MetadataBackups lists the backups of a cluster.
//
//wire:message 527
type MetadataBackups struct {
	Cluster ashlar.ClusterID
	JSON    []byte `wire:"reportMax"` // a list of report.MetadataBackup, newest first
	// Addr and Disk name the data disk with the most free space. Addr is "" if no disk responds.
	Addr string `wire:"textMax"`
	Disk UUID
}

// SetMetadataBackup changes the settings of metadata backups. Answer: Empty.
//
//wire:message 528
type SetMetadataBackup struct {
	SetInterval  bool
	Interval     int64  // nanoseconds; 0 turns automatic backups off
	Keep         uint32 // 0 for no change
	SetDirectory bool
	Directory    string `wire:"ashlar.PathMax"` // "" for none
}

// TakeMetadataBackup asks the leader for a backup. The caller repeats the request with the same
// Nonce until the backup is done. Answer: JobState, whose result is an report.MetadataBackup.
//
//wire:message 529
type TakeMetadataBackup struct{ Nonce uint64 }

// RestoreMetadata asks a master without metadata to restore a backup. The caller repeats the request
// until the restore is done. Answer: JobState, whose result is an report.MetadataRestore.
//
//wire:message 530
type RestoreMetadata struct {
	Nonce  uint64
	Backup string `wire:"ashlar.NameMax"` // ID; "" for the newest intact backup
	// Apply is false for a check that changes nothing.
	Apply bool
	// WithoutMissing allows the restore although masters or data disks do not respond.
	WithoutMissing bool
	// ResetKeys discards the certificate authority and all keys.
	ResetKeys bool
}

// JobState is the progress of a backup or restore. A job that has failed answers with its error.
//
//wire:message 531
type JobState struct {
	Step        string `wire:"textMax"`
	Done, Total uint64 // of the step; Total is 0 if it is unknown
	Result      []byte `wire:"reportMax"` // JSON; empty until the job has ended
}

// ListChangedFiles asks the leader for the result of the last restore. Answer: ChangedFiles.
//
//wire:message 532
type ListChangedFiles struct {
	From uint64 // number of the first file, counted from 0
}

// ChangedFiles is a page of the files that a restore found changed. The last page has none.
//
//wire:message 533
type ChangedFiles struct {
	Restore []byte               `wire:"reportMax"` // an report.MetadataRestore as JSON
	Files   []report.ChangedFile `wire:"ChangedFilesMax"`
}

// ChangedNameMax is the length in bytes to which the name of a changed file is clipped.
const ChangedNameMax = 2 * ashlar.PathMax

// CodeChangedFile codes a ChangedFile.
func CodeChangedFile(c *Codec, f *report.ChangedFile) {
	Text(c, &f.Name, ChangedNameMax)
	U64(c, &f.Inode)
	List(c, &f.Changes, LabelsMax, func(c *Codec, s *string) { Text(c, s, labelTextMax) })
	U64(c, &f.OldSize)
	U64(c, &f.Size)
	Text(c, &f.Was, ashlar.PathMax)
}

// Messages of the log archive. docs/internals/protocol/backup.md describes their use.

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
