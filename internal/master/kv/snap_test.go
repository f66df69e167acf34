package kv

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestACursorReadsWhatItsViewReads(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	rng := rand.New(rand.NewPCG(1, 1))
	name := func() []byte { return []byte{'a' + byte(rng.IntN(20)), 0, byte(rng.IntN(3))}[:1+rng.IntN(3)] }
	write := func() {
		for range 60 {
			op := Op{Key: name(), Delete: rng.IntN(3) == 0}
			if !op.Delete {
				op.Value = name()[1:]
			}
			if err := s.Apply([]Op{op}, s.Applied()+1); err != nil {
				t.Fatal(err)
			}
		}
	}
	write()
	if _, err := s.Checkpoint(t.TempDir() + "/checkpoint"); err != nil { // so that some keys are in tables
		t.Fatal(err)
	}
	write()
	view, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = view.Close() }()
	write()
	c, err := view.Cursor()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 2000 {
		k := name()
		got, found, err := c.Get(k)
		if want, exists, _ := view.Get(k); err != nil || found != exists || !bytes.Equal(got, want) {
			t.Fatalf("%q is %q, %v, %v, want %q, %v", k, got, found, err, want, exists)
		}
	}
}
