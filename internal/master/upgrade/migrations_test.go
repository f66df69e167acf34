package upgrade

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/nfsclient"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func migrate(t *testing.T, tx key.Tx) {
	t.Helper()
	var m Migrator
	for more := true; more; {
		var err error
		more, err = m.Step(tx, 10)
		must(t, err)
	}
}

func exists(tx key.Tx, k []byte) bool {
	_, ok := tx.Get(k)
	return ok
}

func inode(n int) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](key.VolumePartition, uint64(n))
}

func TestMigrationTurnsOnEncryptionOnce(t *testing.T) {
	tx := new(metatest.Mem)
	encryptsAfterMigration := func() bool {
		t.Helper()
		migrate(t, tx)
		s, err := authority.Load(tx)
		must(t, err)
		return s.EncryptData
	}
	unencrypted := &authority.State{Trust: wire.Trust{Version: 1, Authority: []byte("ca")}}
	key.Store(tx, key.Authority(), unencrypted)
	if !encryptsAfterMigration() {
		t.Error("an upgraded cluster does not encrypt its data")
	}
	key.Store(tx, key.Authority(), unencrypted)
	if encryptsAfterMigration() {
		t.Error("the next leader has undone the administrator's choice")
	}
}

func TestMigrationRestartsTheBackfillOfSummaries(t *testing.T) {
	tx := new(metatest.Mem)
	key.StoreNumber(tx, key.Summarized(inode(7)), uint64(3))
	migrate(t, tx)
	if !exists(tx, key.Backfill(inode(7))) {
		t.Error("listings would trust the stored summaries")
	}
}

func TestMigrationDeletesExpiredLocksInBatches(t *testing.T) {
	const records = 3*batchRecords + 1
	tx := new(metatest.Mem)
	for n := range records {
		key.StoreMark(tx, key.ExpiredLock(inode(n)))
	}
	for left, more := records, true; more; {
		var err error
		more, err = new(Migrator).Step(tx, 10) // as if each step had a new leader
		must(t, err)
		before := left
		left = 0
		lo, hi := key.Range(key.VolumePartition, key.KindExpiredLock)
		tx.Scan(lo, hi, func(_, _ []byte) bool { left++; return true })
		if before-left > batchRecords || !more && left > 0 {
			t.Fatalf("a step has left %d of %d records", left, before)
		}
	}
}

func TestMigrationDeletesOnlyStaleLapses(t *testing.T) {
	tx := new(metatest.Mem)
	table := nfsclient.Table{Tx: tx}
	var valid []wire.NFSExpiry
	for n := range 2 * batchRecords {
		x, err := table.Take(1, &wire.TakeNFSClient{Name: string(rune('a' + n)), Label: "client"})
		must(t, err)
		switch epoch := x.ClientEpoch; n % 3 {
		case 0:
			must(t, table.ExpireLease(epoch, 5))
			valid = append(valid, wire.NFSExpiry{ClientEpoch: epoch, Since: 5})
		case 1: // another gateway has taken it since
			epoch.Number--
			must(t, table.ExpireLease(epoch, 5))
		case 2:
			table.Forget(x)
			must(t, table.ExpireLease(epoch, 5))
		}
	}
	migrate(t, tx)
	if got, err := table.Expiries(0, 2*batchRecords); err != nil || !slices.Equal(got, valid) {
		t.Errorf("%d lapses are left, want %d: %v", len(got), len(valid), err)
	}
}

func TestMigrationDeletesOnlyDelegationsWithoutANote(t *testing.T) {
	tx := new(metatest.Mem)
	table, ino := nfsclient.Table{Tx: tx}, inode(7)
	note := wire.NFSEntry{Key: 4, Access: wire.ShareDelegation, Value: binary.LittleEndian.AppendUint64([]byte{4}, uint64(ino))}
	must(t, table.Delegate(1, note))
	must(t, table.Delegate(2, note))
	tx.Delete(key.NFSEntry(1, note.Key))
	migrate(t, tx)
	if got, err := table.Delegations(ino); err != nil || !slices.Equal(got, []wire.Delegation{{NFSClient: 2, Key: note.Key}}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestMigrationDeletesObsoleteRecords(t *testing.T) {
	for _, kind := range []key.Kind{key.KindLockTerms, key.KindSummaryTerms, key.KindDelegating, key.KindSnapshotSupport} {
		tx := new(metatest.Mem)
		k, next := key.Range(0, kind)
		key.StoreMark(tx, k)
		key.StoreMark(tx, next)
		if migrate(t, tx); exists(tx, k) || !exists(tx, next) {
			t.Errorf("%s remains, or its neighbor was deleted", key.String(k))
		}
	}
}

func TestADamagedRecordDoesNotStopTheMigrations(t *testing.T) {
	tx := new(metatest.Mem)
	key.StoreMark(tx, key.Cluster())
	key.StoreNumber(tx, key.Capability(), uint64(wire.BaseCapability))
	tx.Set(key.LeaseExpiry(1), []byte("damaged"))
	migrate(t, tx)
	if pending, err := Pending(tx); pending || err != nil || !exists(tx, key.LeaseExpiry(1)) {
		t.Errorf("a migration is pending, or has deleted the record: %v", err)
	}
}
