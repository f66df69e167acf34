// Package job takes backups of volumes and images on a schedule, verifies them, and deletes old ones.
//
// The masters store the jobs and their state. Every node runs [Serve]. A cluster lock decides which
// node works on a job, and another node continues the work if that node fails.
package job

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// The prefixes of a job's records. Every node watches the first, so the others hold all data that changes often.
const (
	jobDocuments     = "backup/"
	stateDocuments   = "backup-state/"
	historyDocuments = "backup-history/"
	policyDocuments  = "backup-policy/"
)

const (
	// JobsMax is the largest number of jobs in a cluster.
	JobsMax = 256
	// BandwidthMin is the lowest bandwidth limit, in bytes per second.
	BandwidthMin = 64 << 10

	publicKeysMax  = 16
	authoritiesMax = 32 << 10
	daySeconds     = 24 * 60 * 60
)

var namePattern = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,31}$`)

// ValidName reports whether a job can have a name.
func ValidName(name string) bool { return namePattern.MatchString(name) }

// Settings are the part of a job that a user chooses. They contain no secret.
type Settings struct {
	Name string `json:"name"`
	// Either Volume or Image is the source, unless [Policy.Site] is set.
	Volume string `json:"volume,omitempty"`
	Image  string `json:"image,omitempty"`

	store.Config
	// Nodes are the nodes that may run the job. Empty means all, which only an S3 store allows.
	Nodes      []string `json:"nodes,omitempty"`
	PublicKeys []string `json:"public_keys"`

	// Every, Offset and TimeZone give the times of backups, as in admin.Schedule.
	Every    int64  `json:"every_seconds"`
	Offset   int64  `json:"offset_seconds"`
	TimeZone string `json:"time_zone"`
	Keep     int64  `json:"keep_seconds"`
	// FullEvery is the age of a chain at which a new one starts. 0 selects the default, see [Settings.chainAge].
	FullEvery int64 `json:"full_every_seconds,omitempty"`
	// VerifyEvery is the interval between verifications. 0 disables them.
	VerifyEvery int64 `json:"verify_every_seconds,omitempty"`
	// Grace is how long a backup may be due before it is overdue. 0 selects the default.
	Grace int64 `json:"grace_seconds,omitempty"`

	Policy
}

// Source returns the name of the volume or image.
func (s *Settings) Source() string { return cmp.Or(s.Volume, s.Image) }

// RunsOn reports whether a node may run the job.
func (s *Settings) RunsOn(node string) bool {
	return len(s.Nodes) == 0 || slices.Contains(s.Nodes, node)
}

// clean validates the settings and puts them into their canonical form.
func (s *Settings) clean() (err error) {
	if s.Config, err = s.Clean(); err != nil {
		return err
	}
	if s.PublicKeys, err = cleanPublicKeys(s.PublicKeys); err != nil {
		return err
	}
	s.TimeZone = cmp.Or(s.TimeZone, "UTC")
	switch _, err := time.LoadLocation(s.TimeZone); {
	case !ValidName(s.Name):
		return cmderr.Usagef("invalid job name %q: use at most 32 letters, digits, '.', '_' and '-', and begin with a letter or digit", s.Name)
	case s.Volume != "" && s.Image != "", s.Site != (s.Source() == ""):
		return cmderr.Usagef("a backup job needs either a volume, an image or the site")
	case err != nil || strings.HasPrefix(strings.ToLower(s.TimeZone), "local"): // which differs between nodes
		return cmderr.Usagef("invalid time zone %q: expected a name such as UTC or Europe/Berlin", s.TimeZone)
	case s.Every <= 0 || daySeconds%s.Every != 0 && s.Every%daySeconds != 0:
		return cmderr.Usagef("--every must divide a day evenly (for example, 15m or 6h) or be a whole number of days")
	case s.Offset < 0 || s.Offset >= s.Every:
		return cmderr.Usagef("the time of day does not fit the interval: give --at together with --every")
	case s.Keep < s.Every || s.Keep > state.ScheduleKeepMax:
		return cmderr.Usagef("--keep must be at least as long as --every, and at most 100 years")
	case s.Bandwidth != 0 && s.Bandwidth < BandwidthMin:
		return cmderr.Usagef("--bandwidth must be at least 64KiB, or 0 for no limit")
	case len(s.Authorities) > authoritiesMax:
		return cmderr.Usagef("--ca-file is larger than 32 KiB: give only the CAs that the server needs")
	case !s.IsS3() && len(s.Nodes) == 0:
		return cmderr.Usagef("--node is missing: name the node that has the directory %s", s.Location)
	}
	return s.cleanPolicy()
}

// Requests counts how often a user has asked for each kind of work. The work is due while the
// job's count differs from the count in [State.Done].
type Requests struct {
	Backup  int `json:"backup,omitempty"`
	Full    int `json:"full,omitempty"`
	Prepare int `json:"prepare,omitempty"` // see store.Prepare
	Verify  int `json:"verify,omitempty"`
}

// Job is the configuration record of a backup job.
type Job struct {
	Settings
	// ID distinguishes the job from an earlier job with the same name.
	ID      string    `json:"id"`
	Created time.Time `json:"created"`
	// ImageUUID identifies the image for which the job was added, since 0.12.0. [State.SourceID] supersedes it.
	ImageUUID string `json:"image_uuid,omitempty"`
	// EncryptedKey is the S3 secret key. Its encryption is bound to the endpoint and the access key.
	EncryptedKey []byte   `json:"sealed,omitempty"`
	Requests     Requests `json:"requests"`
	// Removing stops all work on the job, so that Remove can delete its snapshots.
	Removing bool `json:"removing,omitempty"`

	member        string // the key of a site job's member
	edit          Edit   // the last that a user has asked for
	version       uint64 // of the record
	policyVersion uint64 // of the policy record, or 0
}

func (j *Job) keyBinding() string { return j.Endpoint + " " + j.AccessKey }

// secretSource returns the cluster's secret. *admin.Conn implements it.
type secretSource interface {
	Secret(context.Context) ([]byte, error)
}

func (j *Job) encryptKey(ctx context.Context, cluster secretSource, secretKey string) error {
	if _, err := store.Open(j.Config, secretKey); err != nil || !j.IsS3() {
		return err
	}
	secret, err := cluster.Secret(ctx)
	if err == nil {
		j.EncryptedKey = vault.New(secret, vault.BackupStore).Seal(j.keyBinding(), []byte(secretKey))
	}
	return err
}

// OpenStore opens the job's store with its stored credentials. A directory is opened on this machine.
func (j *Job) OpenStore(ctx context.Context, cluster secretSource, options ...store.Option) (store.Store, error) {
	if !j.IsS3() {
		return store.Open(j.Config, "", options...)
	}
	secret, err := cluster.Secret(ctx)
	if err != nil {
		return nil, err
	}
	secretKey, err := j.SecretKey(secret)
	if err != nil {
		return nil, err
	}
	return store.Open(j.Config, secretKey, options...)
}

// Read returns a job. It fails with [ashlar.NotExist] if there is none.
func Read(ctx context.Context, docs ashlar.DocumentReader, name string) (*Job, error) {
	d, err := state.Find(ctx, docs, jobDocuments+name)
	if err != nil {
		return nil, err
	}
	j, err := decodeJob(d)
	if err != nil {
		return nil, err
	}
	// Both records change in one commit, so the policy is at least as new as the job.
	if d, err = state.Find(ctx, docs, policyDocuments+name); err == nil {
		err = j.decodePolicy(d)
	}
	if err != nil {
		return nil, err
	}
	return j, nil
}

func decodeJob(d ashlar.Document) (*Job, error) {
	name, j := strings.TrimPrefix(d.Name, jobDocuments), &Job{version: d.Version}
	if d.Version == 0 {
		return nil, cmderr.Hintf(ashlar.E("backup job", ashlar.NotExist, name, nil), "run `ashlar backup status` to see the jobs")
	}
	if err := state.Decode(d, j); err != nil {
		return nil, err
	}
	if j.Name != name || j.ID == "" || j.Every <= 0 || j.Offset < 0 || j.Offset >= j.Every || j.Keep < j.Every || j.Keep > state.ScheduleKeepMax {
		return nil, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, errors.New("the name, ID, interval or retention of the backup job is invalid"))
	}
	return j, nil
}
