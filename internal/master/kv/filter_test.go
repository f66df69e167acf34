package kv

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const filterKeys = 20_000

func numbered(i int) []byte { return fmt.Appendf(nil, "key-%08d", i) }

// filteredStore returns a store with one table, which holds the keys with even numbers. Its
// compactions never begin, so the table stays in the first level.
func filteredStore(t *testing.T, disk vfs.FS) *Store {
	s := newStore(Options{Dir: "/s", FS: disk})
	if err := disk.MkdirAll("/s"); err != nil {
		t.Fatal(err)
	}
	name, err := s.prepareDir()
	if err != nil {
		t.Fatal(err)
	}
	o, _ := s.engineOptions()
	db, err := pebble.Open("/s/"+name, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	s.cur = &instance{db: db, name: name, s: s}
	s.cur.refs.Store(1)
	var b Batch
	for i := range filterKeys {
		b.Set(numbered(2*i), fmt.Append(nil, i*i))
	}
	if err := s.Apply(b.Ops(), 1); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Flushed(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestBloomFiltersAnswerForMissingKeys(t *testing.T) {
	s := filteredStore(t, vfs.NewMem())
	view, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	cursor, err := view.Cursor()
	if err != nil {
		t.Fatal(err)
	}
	defer cursor.Close()
	for name, get := range map[string]func([]byte) ([]byte, bool, error){"store": s.Get, "view": view.Get, "cursor": cursor.Get} {
		clear(s.cur.keys.entries) // the previous reader has cached these keys
		before := s.cur.db.Metrics().Filter.Hits
		for i := range 4000 {
			if _, found, err := get(numbered(i)); err != nil || found != (i%2 == 0) {
				t.Fatalf("%s: key %d: found %v: %v", name, i, found, err)
			}
		}
		if spared := s.cur.db.Metrics().Filter.Hits - before; spared < 1940 {
			t.Errorf("%s: the filter answered for %d of 2000 missing keys", name, spared)
		}
	}
}

func TestACheckpointFindsADamagedBloomFilter(t *testing.T) {
	disk := vfs.NewMem()
	s := filteredStore(t, disk)
	levels, err := s.cur.db.SSTables()
	if err != nil {
		t.Fatal(err)
	}
	table := levels[0][0]
	// The filter takes 25,000 bytes. Only the index and the properties follow it.
	name := "/s/" + s.cur.name + "/" + table.BackingSSTNum.String() + tableSuffix
	if err := disk.Overwrite(name, []byte("damage"), int64(table.Size)-12_000); err != nil {
		t.Fatal(err)
	}
	if err := s.Scan(nil, nil, false, func(_, _ []byte) bool { return true }); err != nil {
		t.Fatalf("the damage is not in the filter: %v", err)
	}
	if _, err := s.Checkpoint("/checkpoint"); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("checkpoint: %v", err)
	}
	if _, _, err := Read(disk.KillClone(), "/s", func(_, _ []byte) error { return nil }); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("offline read: %v", err)
	}
}
