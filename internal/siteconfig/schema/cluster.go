package schema

import (
	"fmt"
	"path"
	"time"

	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Disk has the settings of a disk.
type Disk struct {
	Node   string   `json:"node"`
	Path   string   `json:"path"`
	Labels []string `json:"labels"`
}

// Disks describes a disk.
var Disks = field.NewTable(func(d *Disk) field.Fields {
	return field.Fields{
		{Var: &d.Node, Is: field.Required, Help: "node that has the disk"},
		{Var: &d.Path, Is: field.Required, Help: "directory of the disk on its node"},
		{Var: &d.Labels, Flag: "labels", Is: field.CreateOnly, Check: field.Valid(CheckLabels), Help: "labels of the new disk, separated by commas"},
		{Var: &d.Labels, Flag: "labels", Is: field.SetOnly | field.Clearable, Check: field.Valid(CheckLabels), Help: "new labels, separated by commas"},
	}
})

// Trust has the settings of authentication and of encryption in transit.
type Trust struct {
	EncryptData   bool `json:"encrypt_data"`
	SecretRetired bool `json:"secret_retired"`
	// SuccessorKeys has the cluster's own successor key, and those from its predecessors. A file only adds to them.
	SuccessorKeys []string `json:"successor_keys"`
}

// Trusts describes authentication and encryption in transit.
var Trusts = field.NewTable(func(t *Trust) field.Fields {
	return field.Fields{
		{Var: &t.EncryptData, Is: field.Kept, Help: "encrypt file and image data in transit"},
		{Var: &t.SecretRetired, Is: field.Kept, Help: "clients need a key, and cannot use the cluster secret"},
		{Var: &t.SuccessorKeys, Is: field.Secret, Help: "keys with which a new cluster accepts the key files of an earlier one"},
	}
})

// Encryption has the settings of encryption at rest.
type Encryption struct {
	Required     bool     `json:"required"`
	RecoveryKeys []string `json:"recovery_keys"`
}

// Encryptions describes encryption at rest.
var Encryptions = field.NewTable(func(e *Encryption) field.Fields {
	return field.Fields{
		{Var: &e.Required, Is: field.Kept, Help: "refuse storage that is not encrypted"},
		{Var: &e.RecoveryKeys, Is: field.Kept, Help: "public keys (age1...) for which metadata backups are encrypted"},
	}
})

// MetadataBackup has the settings of the automatic metadata backups.
type MetadataBackup struct {
	Interval  time.Duration `json:"interval"`
	Keep      int           `json:"keep"`
	Directory string        `json:"directory"`
}

// MetadataBackups describes the automatic metadata backups.
var MetadataBackups = field.NewTable(func(m *MetadataBackup) field.Fields {
	return field.Fields{
		{
			Var: &m.Interval, Flag: "interval", Is: field.Kept, Zero: "0", Check: field.Valid(CheckInterval),
			Help: "time between two backups (1h in a new cluster); 0 turns automatic backups off",
		},
		{
			Var: &m.Keep, Flag: "keep", Is: field.Kept, Check: between(1, wire.MetadataBackupsMax, fmt.Sprint("must be 1 to ", wire.MetadataBackupsMax)),
			Help: "number of backups to keep (6 in a new cluster)",
		},
		{Var: &m.Directory, Check: satisfies(path.IsAbs, "must be an absolute path"), Help: "extra directory where the leader writes each backup"},
	}
})

// MetadataBackupOf returns the settings in the status of the metadata backups.
func MetadataBackupOf(s *report.MetadataBackupStatus) MetadataBackup {
	return MetadataBackup{FromSeconds(s.Interval), s.Keep, s.Directory}
}
