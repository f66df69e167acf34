package key

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kinds of the log archive and of restores in partition 0, since 0.12.0.
const (
	KindLogArchive     Kind = 0xb8
	KindCleanupHold    Kind = 0xb9
	KindRestoredLayers Kind = 0xba
)

// LogArchive has the disks of the log archive, and the log index of the newest backup.
func LogArchive() []byte { return make0(KindLogArchive, 0) }

// CleanupHold is present while deletions, merges and the purge of the trash wait for an administrator.
func CleanupHold() []byte { return make0(KindCleanupHold, 0) }

func restoredLayers(term uint64) []byte {
	return binary.BigEndian.AppendUint64(make0(KindRestoredLayers, 8), term)
}

// NoteRestoredLayers records the next layer number at the end of the restore that begins a term.
func NoteRestoredLayers(tx Tx, term uint64) error {
	next, _, err := LoadNumber(tx, Counter(VolumePartition, CounterID))
	if err == nil {
		StoreNumber(tx, restoredLayers(term), ashlar.InPartition[ashlar.LayerID](VolumePartition, next))
	}
	return err
}

// FirstCertainLayer returns the lowest layer whose whole history the metadata has. A lower layer without
// a file may hold data that a restore has missed, so its absence from the metadata proves no deletion.
func FirstCertainLayer(tx Tx) (ashlar.LayerID, error) {
	restore, ok := tx.Get(Restore())
	if !ok {
		return 0, nil
	}
	var term uint64
	c := wire.Decoder(restore)
	Version(c, 1)
	wire.U64(c, &term)
	first, ok, err := LoadNumber(tx, restoredLayers(term))
	if !ok { // a release before 0.12.0 has made the restore
		first = math.MaxUint64
	}
	return ashlar.LayerID(first), cmp.Or(c.Err(), err)
}
