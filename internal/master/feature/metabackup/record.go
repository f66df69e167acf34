package metabackup

import (
	"cmp"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Defaults and limits of the settings.
const (
	backupIntervalDefault = time.Hour
	backupKeepDefault     = 6
)

// Each of these times is shortened to the interval if that is shorter.
const (
	retryAfter = 5 * time.Minute // until the first backup, and until the next attempt after a failure
	startDelay = time.Minute     // for which a new leader starts no automatic backup
)

const (
	// checkEvery is how often the leader checks whether a backup is due.
	checkEvery = time.Second
	// backupRequestsKept is how many finished requests the leader remembers at least.
	backupRequestsKept = 64
)

type settings struct {
	Interval  time.Duration // 0 for no automatic backups
	Keep      uint32
	Directory string
}

// record holds the settings and the results of backups. Times are by the leader's time of day.
type record struct {
	settings
	Since int64 // from when a first backup is expected

	Last     string // ID of the newest verified backup
	LastTime int64
	Bytes    uint64
	Copies   uint32

	Attempted int64  // when the last attempt began
	Error     string // why it failed, completely or in part
	Trust     uint64 // version of the list of revoked keys at that time
}

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.I64(c, &r.Interval)
	wire.U32(c, &r.Keep)
	wire.Text(c, &r.Directory, ashlar.PathMax)
	wire.I64(c, &r.Since)
	wire.Text(c, &r.Last, ashlar.NameMax)
	wire.I64(c, &r.LastTime)
	wire.U64(c, &r.Bytes)
	wire.U32(c, &r.Copies)
	wire.I64(c, &r.Attempted)
	wire.Text(c, &r.Error, status.CauseMax)
	wire.U64(c, &r.Trust)
}

func loadRecord(tx meta.Tx) (*record, error) {
	r := &record{settings: settings{Interval: backupIntervalDefault, Keep: backupKeepDefault}}
	if ok, err := key.Load(tx, key.Backup(), r); ok || err != nil {
		return r, err
	}
	cluster, err := meta.LoadCluster(tx)
	if cluster != nil {
		r.Since = cluster.Created
	}
	return r, err
}

// due reports whether an automatic backup should begin. A time in the future comes from a wrong clock.
// A change of trust is backed up at once, so that a restore does not bring back a revoked key.
func (r *record) due(now int64, trust uint64) bool {
	wait := r.Interval
	if r.Last == "" || r.Error != "" {
		wait = min(wait, retryAfter)
	}
	age := time.Duration(now - cmp.Or(r.Attempted, r.Since))
	return r.Interval > 0 && (age >= wait || age < -wire.ClockSkewMax || r.Last != "" && trust != r.Trust)
}

// mayBeEarly reports whether the log archive may get a backup before one is due. A new cluster first waits for its disks.
func (r *record) mayBeEarly(now int64, h ashlar.History) bool {
	return r.Interval > 0 && r.Error == "" && (r.Last != "" || h > 1) && time.Duration(now-r.Attempted) >= startDelay
}

// ForgetResults keeps only the settings of backups, and turns the log archive off until the next backup.
// A metadata restore calls it.
func ForgetResults(tx meta.Tx, now int64) error {
	r, err := loadRecord(tx)
	if err == nil {
		key.Store(tx, key.Backup(), &record{settings: r.settings, Since: now})
		tx.Delete(key.LogArchive())
	}
	return err
}
