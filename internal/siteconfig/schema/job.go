package schema

import (
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

const daySeconds = 24 * 60 * 60

// Schedule is a snapshot schedule.
type Schedule struct {
	admin.Schedule
	At string // the text of Offset, whose meaning depends on Every
}

// Schedules describes a snapshot schedule.
var Schedules = field.NewTable(func(s *Schedule) field.Fields {
	return field.Fields{
		{Var: &s.Name, Is: field.Required, Help: "name of the schedule"},
		{Var: &s.Volume, Is: field.Fixed, Help: "volume that contains the path"},
		{Var: &s.Path, Is: field.Fixed, Help: "file or directory of which to take snapshots"},
		{Var: &s.Image, Is: field.Fixed, Help: "image of which to take snapshots"},
		{Var: &s.Every, Flag: "every", Is: field.Required, Help: "interval between snapshots; it must divide a day evenly (15m, 6h) or be whole days (1d, 2w)"},
		{Var: &s.Keep, Flag: "keep", Is: field.Required, Help: "how long to keep each snapshot, such as 36h, 30d, 8w or 1y"},
		{
			Var: &s.At, Flag: "at", Default: "00:00",
			Help: `time of day to align the schedule to, such as 22:30; for weekly schedules also a day, as in "sun 22:30" (Monday if omitted)`,
		},
		{Var: &s.Offset, Help: "time of the snapshots within the interval"},
		{Var: &s.TimeZone, Flag: "time-zone", Is: field.Clearable, Omitted: "UTC", Help: "time zone of --at, such as Europe/Berlin"},
		{Var: &s.ID, Is: field.State, Help: "mark on the schedule's snapshots"},
		{Var: &s.Changed, Is: field.State, Help: "time of the last change"},
		{Var: &s.Last, Is: field.State, Help: "time of the newest snapshot"},
		{Var: &s.Kept, Is: field.State, Help: "number of snapshots"},
		{Var: &s.Error, Is: field.State, Help: "cause of the last failure"},
		{Var: &s.Failing, Is: field.State, Help: "start of the current series of failures"},
		{Var: &s.ImageUUID, Is: field.State, Help: "identity of the image"},
	}
})

// Job is a backup job.
type Job struct {
	job.Settings
	SecretKey string `json:"secret_key"`
	At        string // see Schedule
}

// Jobs describes a backup job.
var Jobs = field.NewTable(func(j *Job) field.Fields {
	return field.Fields{
		{Var: &j.Name, Is: field.Required, Help: "name of the job"},
		{Var: &j.Volume, Is: field.Fixed, Help: "volume to back up"},
		{Var: &j.Image, Is: field.Fixed, Help: "image to back up"},
		{Var: &j.Site, Is: field.Fixed, Help: "back up the configuration and all volumes and images"},
		{Var: &j.Location, Is: field.Required | field.Fixed, Help: "directory or s3://BUCKET/PREFIX that stores the backups"},
		{Var: &j.PublicKeys, Flag: "public-key", Is: field.Required, Help: "encrypt for this public key (age1...); with several keys, each one can restore"},
		{
			Var: &j.Every, Flag: "every", Is: field.Required, Default: daySeconds,
			Help: "interval between backups; it must divide a day evenly (15m, 6h) or be whole days (1d, 1w)",
		},
		{Var: &j.At, Flag: "at", Default: "00:00", Help: `time of day to align the backups to, such as 22:30 or "sun 22:30"`},
		{Var: &j.Offset, Help: "time of the backups within the interval"},
		{Var: &j.TimeZone, Flag: "time-zone", Omitted: "UTC", Help: "time zone of --at, such as Europe/Berlin"},
		{Var: &j.Keep, Flag: "keep", Is: field.Required, Default: 30 * daySeconds, Help: "how long to keep each backup at least"},
		{Var: &j.KeepDaily, Flag: "keep-daily", Help: "also keep the last backup of this many days that have one"},
		{Var: &j.KeepWeekly, Flag: "keep-weekly", Help: "the same for weeks"},
		{Var: &j.KeepMonthly, Flag: "keep-monthly", Help: "the same for months"},
		{Var: &j.Exclude, Flag: "exclude", Type: field.Repeated, Zero: "none", Help: `omit a path (/scratch) or a name at any depth (*.tmp); repeatable, or "none"`},
		{Var: &j.FullEvery, Flag: "full-every", Zero: "never", Help: `longest time between full backups; "never" means the longest retention, and at least 30d`},
		{
			Var: &j.VerifyEvery, Flag: "verify-every", Is: field.Kept, Zero: "never",
			Help: `interval between verifications, or "never"; without --verify-parts, each reads all unarchived data`,
		},
		{Var: &j.VerifyParts, Flag: "verify-parts", Is: field.Kept, Help: "verify only the next of this many parts each time"},
		{Var: &j.Grace, Flag: "grace", Omitted: "the interval, between 10m and 1d", Help: "how long a backup may be due before it is overdue"},
		{Var: &j.Bandwidth, Flag: "bandwidth", Type: field.Size, Zero: "0", Help: "bytes per second that a backup or verification may transfer, such as 50MiB, or 0 for no limit"},
		{Var: &j.Nodes, Flag: "node", Zero: "any", Help: `nodes that may run the job, or "any"; required for a directory`},
		{Var: &j.Endpoint, Flag: "endpoint", Help: "URL of the S3 server, such as https://s3.example.com"},
		{Var: &j.Region, Flag: "region", Omitted: "AWS_REGION, AWS_DEFAULT_REGION or us-east-1", Help: "region of the S3 bucket"},
		{Var: &j.VirtualHosted, Flag: "virtual-hosted", Help: "address the bucket as BUCKET.HOST instead of HOST/BUCKET (path style)"},
		{Var: &j.AccessKey, Flag: "access-key", Omitted: "AWS_ACCESS_KEY_ID", Help: "S3 access key ID"},
		{Var: &j.SecretKey, Is: field.Secret, Help: "S3 secret key"},
		{Var: &j.Authorities, Help: "CA certificates that verify the S3 server, as PEM"},
	}
})
