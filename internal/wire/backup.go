package wire

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// Messages that store and manage metadata backups, since 0.7.0.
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
