package report

import "time"

// MetadataBackupStatus describes the automatic backups of the masters' metadata.
type MetadataBackupStatus struct {
	// Interval is the time between two backups in seconds, or 0 if automatic backups are off.
	Interval  float64 `json:"interval_seconds"`
	Keep      int     `json:"keep"`                // number of backups that are retained
	Directory string  `json:"directory,omitempty"` // extra directory that receives each backup

	Last     string    `json:"last,omitempty"`     // ID of the newest verified backup
	LastTime time.Time `json:"last_time,omitzero"` // time of its metadata
	Bytes    uint64    `json:"bytes"`              // size of its file
	Copies   int       `json:"copies"`             // number of its verified copies
	Error    string    `json:"error,omitempty"`    // why the last attempt failed, completely or in part
	Running  bool      `json:"running"`            // a backup is in progress

	Archive *MetadataArchiveStatus `json:"archive,omitempty"`
	// CleanupHeld reports that no space is freed, because the last restore was inexact.
	CleanupHeld bool `json:"cleanup_held"`
}

// The states of the log archive.
const (
	ArchiveOff = "off" // it starts with the first backup after an upgrade is finished
	ArchiveOK  = "ok"  // a restore would lose only the last moments
	ArchiveGap = "gap" // a restore would lose the changes after the gap
)

// MetadataArchiveStatus describes the archive of the changes since the metadata backups.
type MetadataArchiveStatus struct {
	State string   `json:"state"`           // one of the Archive constants
	Index uint64   `json:"index"`           // last Raft log entry that follows the newest backup without a gap
	Lag   uint64   `json:"lag_entries"`     // number of later entries
	Bytes uint64   `json:"bytes"`           // size of the largest copy
	Disks []string `json:"disks,omitempty"` // NODE:PATH of each disk with all changes since the newest backup
	Error string   `json:"error,omitempty"` // the cause of a gap
}

// MetadataBackup is one backup of the masters' metadata.
type MetadataBackup struct {
	ID string `json:"id"` // the time in UTC and the Raft log index
	// The following four fields are zero if no copy has a readable header.
	Cluster string    `json:"cluster,omitempty"` // ID of the cluster
	Time    time.Time `json:"time,omitzero"`     // time of the metadata
	History uint32    `json:"history"`           // see Status.History
	Index   uint64    `json:"index"`             // last Raft log entry that the backup contains

	// Only a listing sets the following two fields.
	Archived   uint64 `json:"archived_entries"` // number of later log entries that a restore would replay
	ArchiveGap bool   `json:"archive_gap"`      // the archive has further entries after a gap

	Copies []MetadataCopy `json:"copies"` // the files that hold the backup
}

// MetadataCopy is one file that holds a metadata backup.
type MetadataCopy struct {
	Node string `json:"node,omitempty"` // name of the node that has the file
	Addr string `json:"addr,omitempty"` // host:port of that node
	// Disk is the UUID of the data disk, in hexadecimal digits. It is empty for the extra directory.
	Disk  string `json:"disk,omitempty"`
	Path  string `json:"path"`  // the file on that node
	Bytes uint64 `json:"bytes"` // size of the file
	// Error says why the copy is unusable. A listing checks only the file's header.
	Error string `json:"error,omitempty"`
}

// String returns the location of the copy as NODE:PATH.
func (c MetadataCopy) String() string {
	if c.Node == "" {
		return c.Path
	}
	return c.Node + ":" + c.Path
}

// MetadataRestore reports how older metadata was reconciled with the data disks.
type MetadataRestore struct {
	// Applied is false if the restore was only checked. The files were then not compared.
	Applied bool      `json:"applied"`
	Source  string    `json:"source"`           // where the metadata came from
	Backup  string    `json:"backup,omitempty"` // ID of the backup, if it came from one
	AsOf    time.Time `json:"as_of"`            // time of that metadata
	Time    time.Time `json:"time"`             // time of the restore
	History uint32    `json:"history"`          // the cluster's new Status.History

	Replayed uint64 `json:"replayed_entries"` // number of log entries that came from the archive
	// Exact reports that the metadata has every snapshot, truncation and deletion that has reached the
	// disks. Otherwise files are matched to their data by inference, and cleanup is held.
	Exact        bool   `json:"exact"`
	InexactCause string `json:"inexact_cause,omitempty"` // why Exact is false

	Damaged      []MetadataCopy `json:"damaged,omitempty"`       // copies that were tried and are unusable
	Disks        int            `json:"disks"`                   // data disks that responded
	MissingDisks []string       `json:"missing_disks,omitempty"` // data disks that did not respond
	// UnavailableGroups counts the placement groups whose in-sync replicas are all on missing disks.
	UnavailableGroups int `json:"groups_unavailable"`
	// OutdatedGroups counts the placement groups that continue from a replica that was out of sync.
	OutdatedGroups int `json:"groups_outdated"`

	// Changes counts the files for each kind of change. See ChangedFile.
	Changes map[string]uint64 `json:"changes,omitempty"`
	Notes   []string          `json:"notes,omitempty"` // further effects, each with its next step
}

// The kinds of change that a restore finds on the data disks.
const (
	ChangeWritten     = "written"     // the file has its newer data
	ChangeTruncated   = "truncated"   // the file was shortened or replaced, and has its newer data
	ChangeDeleted     = "deleted"     // the disks have no data for the file
	ChangeSnapshotted = "snapshotted" // the file was the source of a snapshot or clone
	ChangeRecovered   = "recovered"   // the data belonged to no file and is now in lost+found
	ChangeIncomplete  = "incomplete"  // the newest data of the file may be on a missing disk, or a file or snapshot may lack data
)

// ChangedFile is a file or image whose data on the disks was newer than the restored metadata.
type ChangedFile struct {
	Name    string   `json:"name"`          // VOLUME:/PATH, or a description of an image or S3 object
	Inode   uint64   `json:"inode"`         // inode number
	Changes []string `json:"changes"`       // the Change constants that apply
	OldSize uint64   `json:"old_size"`      // size in the restored metadata
	Size    uint64   `json:"size"`          // size after the restore
	Was     string   `json:"was,omitempty"` // for recovered data, the name that the disks had recorded
}
