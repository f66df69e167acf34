package schema

import (
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/report"
)

// Volume has the settings of a volume.
type Volume struct {
	Name        string `json:"name"`
	Pool        string `json:"pool"`
	ChunkSize   uint32 `json:"chunk_size"`
	StripeWidth uint8  `json:"stripe_width"`
	StripeUnit  uint32 `json:"stripe_unit"`
	// UID, GID and Mode belong to the root directory.
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
	Mode string `json:"mode"`
	// Trash is nil for the default of a new volume.
	Trash   *time.Duration `json:"trash"`
	Snapdir report.Snapdir `json:"snapdir"`
}

// Volumes describes a volume.
var Volumes = field.NewTable(func(v *Volume) field.Fields {
	return field.Fields{
		{Var: &v.Name, Is: field.Required, Check: validName, Help: "name of the volume"},
		{Var: &v.Pool, Flag: "pool", Is: field.Kept, Default: "default", Help: "pool for new files, except in directories with their own pool"},
		{Var: &v.UID, Flag: "uid", Is: field.Kept | field.CreateOnly, Help: "user ID that owns the root directory"},
		{Var: &v.GID, Flag: "gid", Is: field.Kept | field.CreateOnly, Help: "group ID of the root directory"},
		{
			Var: &v.Mode, Flag: "mode", Is: field.Kept | field.CreateOnly, Default: "0755", Check: satisfies(isMode, "must be an octal mode such as 0755"),
			Help: "permissions of the root directory, in octal",
		},
		{
			Var: &v.Snapdir, Flag: "snapdir", Is: field.Kept, Omitted: "hidden", Choices: words(report.SnapdirHidden, report.SnapdirVisible),
			Help: "whether listings show /.snapshots: hidden or visible",
		},
		{
			Var: &v.ChunkSize, Flag: "chunk-size", Type: field.Size, Is: field.Kept, Default: ashlar.DefaultPolicy.ChunkSize,
			Help: "size of the chunks into which files are split: a power of two from 64KiB to 64MiB",
		},
		{
			Var: &v.StripeUnit, Flag: "stripe-unit", Type: field.Size, Is: field.Kept, Omitted: "the chunk size",
			Help: "size of each piece of a stripe: a power of two from 64KiB to the chunk size",
		},
		{
			Var: &v.StripeWidth, Flag: "stripe-width", Is: field.Kept, Default: ashlar.DefaultPolicy.StripeWidth,
			Help: "number of placement groups over which a large file is striped, 1 to 8",
		},
		{Var: &v.Trash, Is: field.Kept, Help: "how long the trash keeps a deleted file"},
	}
})

// VolumeOf returns the settings in the status of a volume, which lacks those of the root directory.
func VolumeOf(s *report.VolumeStatus) Volume {
	return Volume{
		Name: s.Name, Pool: s.Pool, ChunkSize: s.ChunkSize, StripeWidth: uint8(s.StripeWidth), StripeUnit: s.StripeUnit,
		Trash: new(FromSeconds(s.Trash.Retention)), Snapdir: s.Snapdir,
	}
}

// Policy returns the layout of new files.
func (v *Volume) Policy() ashlar.Policy {
	return ashlar.Policy{ChunkSize: v.ChunkSize, StripeWidth: v.StripeWidth, StripeUnit: v.StripeUnit}
}

// Options returns the request that creates the volume.
func (v *Volume) Options() admin.VolumeOptions {
	mode, _ := ParseMode(v.Mode)
	return admin.VolumeOptions{Pool: v.Pool, Policy: v.Policy(), Mode: &mode, UID: v.UID, GID: v.GID, Snapdir: v.Snapdir}
}

// ParseMode reads octal permission bits, and reports whether they are valid.
func ParseMode(text string) (mode uint16, ok bool) {
	n, err := strconv.ParseUint(text, 8, 12)
	return uint16(n), err == nil
}

func isMode(text string) bool {
	_, ok := ParseMode(text)
	return ok
}

// Quota has the limits of a directory tree. 0 is unlimited.
type Quota struct {
	Volume string `json:"volume"`
	Path   string `json:"path"`
	Bytes  uint64 `json:"bytes"`
	Inodes uint64 `json:"inodes"`
}

// Quotas describes the quota of a directory. The quota of a user or a group has the same flags.
var Quotas = field.NewTable(func(q *Quota) field.Fields {
	return field.Fields{
		{Var: &q.Volume, Is: field.Required, Help: "volume that contains the directory"},
		{Var: &q.Path, Help: "path of the directory in the volume"},
		{Var: &q.Bytes, Flag: "bytes", Type: field.Size, Zero: "none", Help: "maximum total size of the files, such as 100GiB; none or 0 is unlimited"},
		{Var: &q.Inodes, Flag: "inodes", Zero: "none", Help: "maximum number of files, directories and symbolic links; none or 0 is unlimited"},
	}
})

// OwnerQuota has the limits that are set for a user, a group or a default. An omitted limit comes from
// the default, and 0 means unlimited.
type OwnerQuota struct {
	Volume  string  `json:"volume"`
	ID      uint32  `json:"id"`
	Default bool    `json:"default"`
	Bytes   *uint64 `json:"bytes"`
	Inodes  *uint64 `json:"inodes"`
}

// OwnerQuotas describes the quota of a user or a group.
var OwnerQuotas = field.NewTable(func(q *OwnerQuota) field.Fields {
	return field.Fields{
		{Var: &q.Volume, Is: field.Required, Help: "volume in which the limits apply"},
		{Var: &q.ID, Help: "user ID or group ID"},
		{Var: &q.Default, Help: "the limits apply to all users or groups that have none"},
		{Var: &q.Bytes, Type: field.Size, Help: "maximum total size of the files"},
		{Var: &q.Inodes, Help: "maximum number of files, directories and symbolic links"},
	}
})

// DirectoryPool is the assignment of a pool to a directory.
type DirectoryPool struct {
	Volume string `json:"volume"`
	Path   string `json:"path"`
	Pool   string `json:"pool"`
}

// DirectoryPools describes the assignment of a pool to a directory.
var DirectoryPools = field.NewTable(func(d *DirectoryPool) field.Fields {
	return field.Fields{
		{Var: &d.Volume, Is: field.Required, Help: "volume that contains the directory"},
		{Var: &d.Path, Is: field.Required, Help: "path of the directory in the volume"},
		{Var: &d.Pool, Is: field.Required, Help: "pool for new files in the directory"},
	}
})

// Trash has the retention of a volume's trash, or of a pool's deleted images. In the configuration file, it is
// [Volume.Trash] or [Pool.ImageTrash].
type Trash struct{ Keep time.Duration }

// Trashes describes a trash.
var Trashes = field.NewTable(func(t *Trash) field.Fields {
	return field.Fields{
		{
			Var: &t.Keep, Flag: "keep", Is: field.Kept, Zero: "off", Check: satisfies(isTrashRetention, "must be whole seconds, and at most 100 years"),
			Help: `how long to keep deleted entries, such as 12h or 7d, or "off"`,
		},
	}
})

func isTrashRetention(d time.Duration) bool {
	return d%time.Second == 0 && d <= 100*365*daySeconds*time.Second
}
