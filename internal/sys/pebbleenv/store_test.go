package pebbleenv

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// batch sets two keys to n.
func batch(n int) []sorted.Op {
	value := fmt.Append(nil, n)
	return []sorted.Op{{Key: []byte("a"), Value: value}, {Key: []byte("b"), Value: value}}
}

func contents(s sorted.Store) (out string, err error) {
	err = s.Scan([]byte("a"), []byte("z"), func(_, value []byte) bool { out += string(value); return true })
	return out, err
}

// The engine by itself ends the process if it cannot write its manifest.
func TestAStoreSurvivesADiskThatFillsAtAnyStep(t *testing.T) {
	for limit, filled := int64(0), true; filled; limit++ {
		var left atomic.Int64
		left.Store(1 << 30)
		mem := vfs.NewMem()
		fsys := errfs.Wrap(mem, func(op errfs.Op) error {
			if (op.Kind == errfs.Write || op.Kind == errfs.Sync || op.Kind == errfs.Create) && left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		})
		must(t, vfs.MakeDir(mem, "/s"))
		engine := NewEngine(1 << 20)
		s, err := engine.Open(fsys, "/s")
		must(t, err)
		must(t, errors.Join(s.Apply(batch(0)), s.Close()))

		left.Store(limit)
		s, err = engine.Open(fsys, "/s")
		must(t, err)
		applied := 0
		for err == nil && applied < 5 { // enough for a compaction
			if err = s.Apply(batch(applied + 1)); err == nil {
				applied++
			}
		}
		if filled = err != nil; filled && !errors.Is(err, sorted.ErrWrite) {
			t.Fatalf("full after %d steps: %v", limit, err)
		}
		got, err := contents(s)
		if err != nil || got != fmt.Sprintf("%d%[1]d", applied) && got != fmt.Sprintf("%d%[1]d", applied+1) {
			t.Fatalf("full after %d steps and %d batches: it has %q, %v", limit, applied, got, err)
		}
		left.Store(1 << 30)
		if err := s.Apply(batch(9)); err != nil { // a compaction may have failed just before
			must(t, s.Apply(batch(9)))
		}
		must(t, s.Close())
		s, err = engine.OpenReadOnly(mem.CrashClone(nil), "/s")
		must(t, err)
		if got, err := contents(s); got != "99" {
			t.Fatalf("full after %d steps, then written again: it has %q, %v", limit, got, err)
		}
		must(t, s.Close())
	}
}

func TestADamagedTableIsAnError(t *testing.T) {
	mem, engine := vfs.NewMem(), NewEngine(1<<20)
	must(t, vfs.MakeDir(mem, "/s"))
	s, err := engine.Open(mem, "/s")
	must(t, err)
	must(t, errors.Join(s.Apply(batch(1)), s.Close()))
	names, err := mem.List("/s")
	must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".sst") {
			f, err := mem.Open("/s/" + name)
			must(t, err)
			_, err = f.WriteAt([]byte("damage"), 10)
			must(t, errors.Join(err, f.Close()))
		}
	}
	s, err = engine.Open(mem, "/s")
	must(t, err)
	if got, err := contents(s); err == nil || errors.Is(err, sorted.ErrWrite) {
		t.Errorf("it has %q, %v", got, err)
	}
	must(t, s.Close())
}
