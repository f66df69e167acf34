package kv

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// filterBits is the size of the Bloom filters in bits per key. It gives 1 % of false positives.
const filterBits = 10

// setFilters gives the tables of every level except the last a Bloom filter. The last level holds
// nine tenths of the keys, and the engine's Get does not consult filters there. A read of a key
// therefore usually needs one data block, however many levels the store has.
func setFilters(o *pebble.Options) {
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(filterBits) // the next levels inherit it
	o.Levels[len(o.Levels)-1].FilterPolicy = pebble.NoFilterPolicy
}

// checkBlocks verifies the checksum of every block of the database in dir, and the order of its keys.
func checkBlocks(db *pebble.DB, o *pebble.Options, dir string) error {
	if err := db.CheckLevels(nil); err != nil {
		return err
	}
	levels, err := db.SSTables(pebble.WithProperties())
	if err != nil {
		return err
	}
	for _, tables := range levels {
		for _, t := range tables {
			if t.Properties.FilterPolicyName == "" { // CheckLevels has read everything except filters
				continue
			}
			name := t.BackingSSTNum.String() + tableSuffix
			if err := checkTable(o, path.Join(dir, name)); err != nil {
				return fmt.Errorf("table %s: %w", name, err)
			}
		}
	}
	return nil
}

func checkTable(o *pebble.Options, name string) error {
	f, err := o.FS.Open(name)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	o = o.Clone()
	o.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), readable, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}
