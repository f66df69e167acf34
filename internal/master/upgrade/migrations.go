package upgrade

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// A migration converts the metadata of earlier releases. It also runs in a new cluster, where it finds nothing to do.
type migration struct {
	name string // completes the sentence "The leader cannot ..."
	run  func(tx key.Tx, now int64) error
}

// migrations is append-only, because the metadata stores how many of them have run. A restore of older
// metadata also restores that number, so the later migrations run again.
var migrations = []migration{
	{"turn on the encryption of data in transit", authority.EncryptData},
	{"rebuild the index of large S3 directories", namespace.RebuildSummaries},
}

// Migrated reports whether all migrations have run.
func Migrated(tx key.Tx) (bool, error) {
	done, _, err := key.LoadNumber(tx, key.Migrations())
	return done >= uint64(len(migrations)), err
}

// Migrate runs the pending migrations in order. The caller must discard the transaction after an error.
func Migrate(tx key.Tx, now int64) error {
	done, _, err := key.LoadNumber(tx, key.Migrations())
	if err != nil || done >= uint64(len(migrations)) {
		return err
	}
	for _, m := range migrations[done:] {
		if err := m.run(tx, now); err != nil {
			return fmt.Errorf("cannot %s: %w", m.name, err)
		}
	}
	key.StoreNumber(tx, key.Migrations(), uint64(len(migrations)))
	return nil
}
