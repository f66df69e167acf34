package kv_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
)

// flushedStore makes a closed store with one table, and a checkpoint of it that shares no file with it.
func flushedStore(t *testing.T) (o kv.Options, checkpoint string) {
	dir := t.TempDir()
	o = kv.Options{Dir: filepath.Join(dir, "store"), CacheBytes: 1 << 20, MinApplied: func() uint64 { return 1 }}
	s, err := kv.Open(o)
	ok(t, err)
	var ops []kv.Op
	for i := range 2000 {
		ops = append(ops, kv.Op{Key: fmt.Appendf(nil, "%08d", i), Value: fmt.Append(nil, i*i)})
	}
	ok(t, s.Apply(ops, 1))
	linked, checkpoint := filepath.Join(dir, "linked"), filepath.Join(dir, "checkpoint")
	_, err = s.Checkpoint(linked)
	ok(t, errors.Join(err, s.Close()))
	ok(t, os.CopyFS(checkpoint, os.DirFS(linked)))
	return o, checkpoint
}

func lastMatch(t *testing.T, dir, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) == 0 {
		t.Fatalf("no %s in %s: %v", pattern, dir, err)
	}
	return found[len(found)-1]
}

func flipBit(name string) error {
	b, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	b[min(30, len(b)-2)] ^= 2
	return os.WriteFile(name, b, 0o644)
}

func TestADamagedTableIsReportedAndNeverCheckpointed(t *testing.T) {
	o, checkpoint := flushedStore(t)
	ok(t, flipBit(lastMatch(t, o.Dir, "db-*/*.sst")))
	reports := make(chan error, 16)
	o.OnDamage = func(err error) { reports <- err }
	s, err := kv.Open(o)
	ok(t, err)
	defer s.Close()
	if _, _, err := s.Get([]byte("00000000")); !errors.Is(err, ashlar.Corrupt) || len(reports) != 1 {
		t.Errorf("read: %v, %d reports", err, len(reports))
	}
	if _, err := s.Checkpoint(checkpoint + "2"); !errors.Is(err, ashlar.Corrupt) || len(reports) != 2 {
		t.Errorf("checkpoint: %v, %d reports", err, len(reports))
	}
	ok(t, kv.Verify(o, checkpoint))
	ok(t, flipBit(lastMatch(t, checkpoint, "*.sst")))
	if err := kv.Verify(o, checkpoint); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("a damaged checkpoint verifies: %v", err)
	}
}

func TestAStoreThatDoesNotOpenKeepsItsTablesUntilItIsReplaced(t *testing.T) {
	for _, c := range []struct {
		pattern string
		damage  func(string) error
	}{
		{"CURRENT", os.Remove},
		{"CURRENT", flipBit},
		{"IDENTITY", flipBit},
		{"db-*/marker.manifest.*", os.Remove},
		{"db-*/MANIFEST-*", os.Remove},
		{"db-*/MANIFEST-*", func(name string) error {
			st, err := os.Stat(name)
			if err != nil {
				return err
			}
			return os.Truncate(name, st.Size()/2) // within the record of the flush
		}},
	} {
		o, checkpoint := flushedStore(t)
		table := lastMatch(t, o.Dir, "db-*/*.sst")
		ok(t, c.damage(lastMatch(t, o.Dir, c.pattern)))
		if _, err := kv.Open(o); !errors.Is(err, ashlar.Corrupt) {
			t.Fatalf("%s: %v", c.pattern, err)
		}
		if _, err := os.Stat(table); err != nil {
			t.Errorf("%s: %v", c.pattern, err)
		}
		ok(t, kv.Replace(o, checkpoint))
		s, err := kv.Open(o)
		ok(t, err)
		if v, _, err := s.Get([]byte("00000003")); string(v) != "9" {
			t.Errorf("%s: after the replacement: %q, %v", c.pattern, v, err)
		}
		ok(t, s.Close())
	}
}

// A leader whose checkpoints fail without a report would never bring a lagging master up to date.
func TestACheckpointReportsDamageToTheEnginesOwnFiles(t *testing.T) {
	damages := map[string]func(name string) error{
		"flipped": flipBit,
		"emptied": func(name string) error { return os.Truncate(name, 0) },
		"removed": os.Remove,
		"zeroed": func(name string) error {
			info, err := os.Stat(name)
			if err != nil {
				return err
			}
			return os.WriteFile(name, make([]byte, info.Size()), 0o644)
		},
	}
	for _, file := range []string{"MANIFEST", "OPTIONS"} {
		for kind, damage := range damages {
			t.Run(file+"/"+kind, func(t *testing.T) {
				o, checkpoint := flushedStore(t)
				reports := make(chan error, 16)
				o.OnDamage = func(err error) { reports <- err }
				s, err := kv.Open(o)
				ok(t, err)
				defer s.Close()
				ok(t, damage(lastMatch(t, o.Dir, "db-*/"+file+"-*")))
				index, err := s.Checkpoint(checkpoint + "2")
				if complete, reported := err == nil && index == 1, errors.Is(err, ashlar.Corrupt) && len(reports) > 0; !complete && !reported {
					t.Errorf("checkpoint: index %d, %v, %d reports", index, err, len(reports))
				}
			})
		}
	}
}

func TestACheckpointOlderThanTheLastFlushIsDamage(t *testing.T) {
	o, checkpoint := flushedStore(t)
	s, err := kv.Open(o)
	ok(t, err)
	defer s.Close()
	manifest := lastMatch(t, o.Dir, "db-*/MANIFEST-*")
	before, err := os.Stat(manifest)
	ok(t, err)
	ok(t, s.Apply([]kv.Op{{Key: []byte("later"), Value: []byte("1")}}, 2))
	_, err = s.Flushed()
	ok(t, err)
	ok(t, os.Truncate(manifest, before.Size())) // the remaining records are valid
	if index, err := s.Checkpoint(checkpoint + "2"); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("checkpoint: index %d, %v", index, err)
	}
}
