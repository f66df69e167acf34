package upgrade

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/nfsclient"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchRecords is the most records that one transaction converts.
const batchRecords = 512

// A migration converts all records of one kind.
type migration struct {
	name      string // completes the sentence "The leader cannot ..."
	partition ashlar.Partition
	kind      key.Kind
	// convert converts the record at k. It must be idempotent, because a new leader repeats an unfinished migration.
	convert func(tx key.Tx, now int64, k []byte) error
}

// migrations is append-only, because the metadata stores how many of them have run. A restore of older
// metadata also restores that number, so the later migrations run again.
var migrations = []migration{
	{"turn on the encryption of data in transit", 0, key.KindAuthority, encryptData},
	{"rebuild the index of large S3 directories", key.VolumePartition, key.KindSummarized, bucket.RebuildSummaries},
	// A leader before 0.6.0 granted locks without deleting these records, so they prove nothing (L-6).
	{"delete the records of expired locks", key.VolumePartition, key.KindExpiredLock, deleteRecord},
	{"delete stale records of expired NFS leases", 0, key.KindLeaseExpiry, nfsclient.DropStaleExpiry},
	{"delete stale NFS delegations", key.VolumePartition, key.KindDelegations, nfsclient.DropStaleDelegations},
	{"delete the obsolete record lock-terms", 0, key.KindLockTerms, deleteRecord},
	{"delete the obsolete record summary-terms", 0, key.KindSummaryTerms, deleteRecord},
	{"delete the obsolete record delegating", 0, key.KindDelegating, deleteRecord},
	{"delete the obsolete record snapshot-support", 0, key.KindSnapshotSupport, deleteRecord},
}

func encryptData(tx key.Tx, now int64, _ []byte) error { return authority.EncryptData(tx, now) }

func deleteRecord(tx key.Tx, _ int64, k []byte) error {
	tx.Delete(k)
	return nil
}

// InitCluster records that a new cluster has all capabilities and needs no migration.
func InitCluster(tx key.Tx) {
	key.StoreNumber(tx, key.Capability(), uint64(wire.LatestCapability))
	key.StoreNumber(tx, key.Migrations(), uint64(len(migrations)))
}

// Pending reports whether an existing cluster lacks wire.BaseCapability or a migration.
func Pending(tx key.Tx) (bool, error) {
	if _, exists := tx.Get(key.Cluster()); !exists {
		return false, nil
	}
	active, err := key.ActiveCapability(tx)
	if err != nil {
		return false, err
	}
	done, _, err := key.LoadNumber(tx, key.Migrations())
	return active < wire.BaseCapability || done < uint64(len(migrations)), err
}

// Migrator runs the pending migrations in order. The zero value is ready to use. It must be discarded if
// the transaction of a step does not commit.
type Migrator struct {
	next []byte // the key at which the current migration continues, or nil
}

// Step converts one batch of records, and reports whether another step is needed. It skips damaged
// records, which must not keep the whole cluster from serving. Their readers report them.
func (m *Migrator) Step(tx key.Tx, now int64) (more bool, err error) {
	done, _, err := key.LoadNumber(tx, key.Migrations())
	if err != nil || done >= uint64(len(migrations)) {
		return false, err
	}
	current := &migrations[done]
	for _, k := range m.nextBatch(tx, current) {
		if err := current.convert(tx, now, k); err != nil && !errors.Is(err, ashlar.Corrupt) {
			return false, fmt.Errorf("cannot %s: %w", current.name, err)
		}
	}
	if m.next == nil {
		done++
		key.StoreNumber(tx, key.Migrations(), done)
	}
	return done < uint64(len(migrations)), nil
}

// nextBatch returns the next keys of a migration, and advances m.next.
func (m *Migrator) nextBatch(tx key.Tx, current *migration) (keys [][]byte) {
	lo, hi := key.Range(current.partition, current.kind)
	if m.next != nil {
		lo, m.next = m.next, nil
	}
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		if len(keys) == batchRecords {
			m.next = slices.Clone(k)
			return false
		}
		keys = append(keys, slices.Clone(k))
		return true
	})
	return keys
}
