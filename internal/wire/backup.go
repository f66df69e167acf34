package wire

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// Messages that store and manage metadata backups, since 0.7.0.
// docs/internals/protocol/backup.md describes their use.
const (
	kindListBackupFiles     Kind = 520
	kindBackupFiles         Kind = 521
	kindWriteBackupFile     Kind = 522
	kindReadBackupFile      Kind = 523
	kindBackupData          Kind = 524
	kindRemoveBackupFile    Kind = 525
	kindListMetadataBackups Kind = 526
	kindMetadataBackups     Kind = 527
	kindSetMetadataBackup   Kind = 528
	kindTakeMetadataBackup  Kind = 529
	kindRestoreMetadata     Kind = 530
	kindJobState            Kind = 531
	kindListChangedFiles    Kind = 532
	kindChangedFiles        Kind = 533
)

var (
	_ = register[ListBackupFiles]()
	_ = register[BackupFiles]()
	_ = register[WriteBackupFile]()
	_ = register[ReadBackupFile]()
	_ = register[BackupData]()
	_ = register[RemoveBackupFile]()
	_ = register[ListMetadataBackups]()
	_ = register[MetadataBackups]()
	_ = register[SetMetadataBackup]()
	_ = register[TakeMetadataBackup]()
	_ = register[RestoreMetadata]()
	_ = register[JobState]()
	_ = register[ListChangedFiles]()
	_ = register[ChangedFiles]()
)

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

// CodeBackupInfo codes a BackupInfo.
func CodeBackupInfo(c *Codec, i *BackupInfo) {
	Fixed(c, i.Cluster[:])
	U32(c, &i.History)
	U64(c, &i.Index)
	I64(c, &i.Time)
}

// BackupFile is a file in a directory of backups.
type BackupFile struct {
	ID    string
	Size  uint64
	Info  BackupInfo // zero if Error is set
	Error string     // why its header cannot be read
}

// BackupDisk is a data disk and the backups on it.
type BackupDisk struct {
	UUID UUID
	Dir  string // that holds the files
	Free uint64 // bytes, without the disk's reserve
	// WithDataDir says that the node's data directory is on the same file system.
	WithDataDir bool
	Files       []BackupFile
}

// ListBackupFiles asks a chunkserver for the backups on its disks. Answer: BackupFiles.
type ListBackupFiles struct{}

// Kind implements Message.
func (*ListBackupFiles) Kind() Kind { return kindListBackupFiles }

// Fields implements Message.
func (*ListBackupFiles) Fields(*Codec) {}

// BackupFiles lists the working disks of a chunkserver.
type BackupFiles struct {
	Node  string
	Disks []BackupDisk
}

// Kind implements Message.
func (*BackupFiles) Kind() Kind { return kindBackupFiles }

// Fields implements Message.
func (m *BackupFiles) Fields(c *Codec) {
	Text(c, &m.Node, ashlar.NameMax)
	List(c, &m.Disks, DisksMax, func(c *Codec, d *BackupDisk) {
		Fixed(c, d.UUID[:])
		Text(c, &d.Dir, textMax+ashlar.NameMax)
		U64(c, &d.Free)
		Bool(c, &d.WithDataDir)
		List(c, &d.Files, BackupFilesMax, func(c *Codec, f *BackupFile) {
			Text(c, &f.ID, ashlar.NameMax)
			U64(c, &f.Size)
			CodeBackupInfo(c, &f.Info)
			Text(c, &f.Error, textMax)
		})
	})
}

// BackupAt names a backup file on a disk.
type BackupAt struct {
	Disk UUID
	ID   string
}

// Fields codes the name.
func (m *BackupAt) Fields(c *Codec) {
	Fixed(c, m.Disk[:])
	Text(c, &m.ID, ashlar.NameMax)
}

// WriteBackupFile appends a piece to a backup file. Offset 0 begins the file. With Last, the
// chunkserver syncs the file and gives it its name. Answer: Empty.
type WriteBackupFile struct {
	BackupAt
	Off  uint64
	Data []byte
	Last bool
}

// Kind implements Message.
func (*WriteBackupFile) Kind() Kind { return kindWriteBackupFile }

// Fields implements Message.
func (m *WriteBackupFile) Fields(c *Codec) {
	m.BackupAt.Fields(c)
	U64(c, &m.Off)
	Blob(c, &m.Data, BackupPieceMax)
	Bool(c, &m.Last)
}

// ReadBackupFile reads a piece of a backup file. Answer: BackupData.
type ReadBackupFile struct {
	BackupAt
	Off uint64
}

// Kind implements Message.
func (*ReadBackupFile) Kind() Kind { return kindReadBackupFile }

// Fields implements Message.
func (m *ReadBackupFile) Fields(c *Codec) {
	m.BackupAt.Fields(c)
	U64(c, &m.Off)
}

// BackupData is a piece of a backup file. It is empty at the end of the file.
type BackupData struct{ Data []byte }

// Kind implements Message.
func (*BackupData) Kind() Kind { return kindBackupData }

// Fields implements Message.
func (m *BackupData) Fields(c *Codec) { Blob(c, &m.Data, BackupPieceMax) }

// RemoveBackupFile removes a backup file, complete or not. Answer: Empty.
type RemoveBackupFile struct{ BackupAt }

// Kind implements Message.
func (*RemoveBackupFile) Kind() Kind { return kindRemoveBackupFile }

// ListMetadataBackups asks any master for the backups that it can find. Answer: MetadataBackups.
type ListMetadataBackups struct{}

// Kind implements Message.
func (*ListMetadataBackups) Kind() Kind { return kindListMetadataBackups }

// Fields implements Message.
func (*ListMetadataBackups) Fields(*Codec) {}

// MetadataBackups lists the backups of a cluster.
type MetadataBackups struct {
	Cluster ashlar.ClusterID
	JSON    []byte // a list of report.MetadataBackup, newest first
	// Addr and Disk name the data disk with the most free space. Addr is "" if no disk responds.
	Addr string
	Disk UUID
}

// Kind implements Message.
func (*MetadataBackups) Kind() Kind { return kindMetadataBackups }

// Fields implements Message.
func (m *MetadataBackups) Fields(c *Codec) {
	Fixed(c, m.Cluster[:])
	Blob(c, &m.JSON, reportMax)
	Text(c, &m.Addr, textMax)
	Fixed(c, m.Disk[:])
}

// SetMetadataBackup changes the settings of metadata backups. Answer: Empty.
type SetMetadataBackup struct {
	SetInterval  bool
	Interval     int64  // nanoseconds; 0 turns automatic backups off
	Keep         uint32 // 0 for no change
	SetDirectory bool
	Directory    string // "" for none
}

// Kind implements Message.
func (*SetMetadataBackup) Kind() Kind { return kindSetMetadataBackup }

// Fields implements Message.
func (m *SetMetadataBackup) Fields(c *Codec) {
	Bool(c, &m.SetInterval)
	I64(c, &m.Interval)
	U32(c, &m.Keep)
	Bool(c, &m.SetDirectory)
	Text(c, &m.Directory, ashlar.PathMax)
}

// TakeMetadataBackup asks the leader for a backup. The caller repeats the request with the same
// Nonce until the backup is done. Answer: JobState, whose result is an report.MetadataBackup.
type TakeMetadataBackup struct{ Nonce uint64 }

// Kind implements Message.
func (*TakeMetadataBackup) Kind() Kind { return kindTakeMetadataBackup }

// Fields implements Message.
func (m *TakeMetadataBackup) Fields(c *Codec) { U64(c, &m.Nonce) }

// RestoreMetadata asks a master without metadata to restore a backup. The caller repeats the request
// until the restore is done. Answer: JobState, whose result is an report.MetadataRestore.
type RestoreMetadata struct {
	Nonce  uint64
	Backup string // ID; "" for the newest intact backup
	// Apply is false for a check that changes nothing.
	Apply bool
	// WithoutMissing allows the restore although masters or data disks do not respond.
	WithoutMissing bool
	// ResetKeys discards the certificate authority and all keys.
	ResetKeys bool
}

// Kind implements Message.
func (*RestoreMetadata) Kind() Kind { return kindRestoreMetadata }

// Fields implements Message.
func (m *RestoreMetadata) Fields(c *Codec) {
	U64(c, &m.Nonce)
	Text(c, &m.Backup, ashlar.NameMax)
	Bool(c, &m.Apply)
	Bool(c, &m.WithoutMissing)
	Bool(c, &m.ResetKeys)
}

// JobState is the progress of a backup or restore. A job that has failed answers with its error.
type JobState struct {
	Step        string
	Done, Total uint64 // of the step; Total is 0 if it is unknown
	Result      []byte // JSON; empty until the job has ended
}

// Kind implements Message.
func (*JobState) Kind() Kind { return kindJobState }

// Fields implements Message.
func (m *JobState) Fields(c *Codec) {
	Text(c, &m.Step, textMax)
	U64(c, &m.Done)
	U64(c, &m.Total)
	Blob(c, &m.Result, reportMax)
}

// ListChangedFiles asks the leader for the result of the last restore. Answer: ChangedFiles.
type ListChangedFiles struct {
	From uint64 // number of the first file, counted from 0
}

// Kind implements Message.
func (*ListChangedFiles) Kind() Kind { return kindListChangedFiles }

// Fields implements Message.
func (m *ListChangedFiles) Fields(c *Codec) { U64(c, &m.From) }

// ChangedFiles is a page of the files that a restore found changed. The last page has none.
type ChangedFiles struct {
	Restore []byte // an report.MetadataRestore as JSON
	Files   []report.ChangedFile
}

// Kind implements Message.
func (*ChangedFiles) Kind() Kind { return kindChangedFiles }

// Fields implements Message.
func (m *ChangedFiles) Fields(c *Codec) {
	Blob(c, &m.Restore, reportMax)
	List(c, &m.Files, ChangedFilesMax, CodeChangedFile)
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
