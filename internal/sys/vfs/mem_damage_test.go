package vfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
)

func TestOverwrittenBytesSurvivePowerLossAndSyncNothingElse(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte("synced"), 0)
	err = errors.Join(err, f.Sync(), m.SyncDir("/"))
	_, werr := f.WriteAt([]byte("SY"), 0)
	if err = errors.Join(err, werr, m.Overwrite("/f", []byte("--"), 4)); err != nil {
		t.Fatal(err)
	}
	for want, disk := range map[string]*Mem{"SYnc--": m, "sync--": m.CrashClone(nil)} {
		f, err := disk.Open("/f")
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len(want))
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
	if m.Overwrite("/f", []byte("--"), 5) == nil {
		t.Error("overwrote bytes beyond the end of the file")
	}
}

// withBadPage returns a synced file whose second page is unreadable.
func withBadPage(t *testing.T, size int) (*Mem, File) {
	m := NewMem()
	f, err := m.Create("/old")
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(bytes.Repeat([]byte{1}, size), 0)
	if err = errors.Join(err, f.Sync(), m.MakeUnreadable("/old", memPage+7), m.Rename("/old", "/f"), m.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	return m, f
}

// readStopsAtBadPage reports whether a read of the whole file returns only the first page, and EIO.
func readStopsAtBadPage(t *testing.T, m *Mem) bool {
	f, err := m.Open("/f")
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 3*memPage)
	n, err := f.ReadAt(b, 0)
	if bytes.Contains(b, badSector[:16]) {
		t.Error("a read returns the marker of a bad sector")
	}
	return n == memPage && errors.Is(err, syscall.EIO)
}

func TestOnlyADurableChangeOfTheWholePageEndsASectorError(t *testing.T) {
	write := func(off, n int64) func(File) error {
		return func(f File) error { _, err := f.WriteAt(make([]byte, n), off); return err }
	}
	for name, c := range map[string]struct {
		change func(File) error
		err    error
		ends   bool
	}{
		"write":              {write(memPage, memPage), nil, true},
		"write elsewhere":    {write(0, 10), nil, false},
		"partial write":      {write(memPage, memSector), syscall.EIO, false},
		"punch":              {func(f File) error { return f.PunchHole(memPage, memPage) }, nil, true},
		"partial punch":      {func(f File) error { return f.PunchHole(memPage, 10) }, syscall.EIO, false},
		"truncation":         {func(f File) error { return errors.Join(f.Truncate(memPage), f.Truncate(2*memPage)) }, nil, true},
		"partial truncation": {func(f File) error { return f.Truncate(memPage + 10) }, syscall.EIO, false},
	} {
		for _, size := range []int{memPage + 100, 3 * memPage} {
			m, f := withBadPage(t, size)
			if err := c.change(f); !errors.Is(err, c.err) {
				t.Errorf("%s, size %d: the change returns %v", name, size, err)
			}
			check := func(after string, disk *Mem, want bool) {
				if readStopsAtBadPage(t, disk) != want {
					t.Errorf("%s, size %d: unreadable is %v after %s", name, size, !want, after)
				}
			}
			check("the change", m, !c.ends)
			check("a kill", m.KillClone(), !c.ends)
			check("a power loss", m.CrashClone(nil), true)
			if err := f.Sync(); err != nil {
				t.Fatal(err)
			}
			check("a sync and a power loss", m.CrashClone(nil), !c.ends)
		}
	}
}

func TestAPowerLossMayKeepOrUndoTheRewriteOfABadPage(t *testing.T) {
	m, f := withBadPage(t, 3*memPage)
	if _, err := f.WriteAt(make([]byte, memPage), memPage); err != nil {
		t.Fatal(err)
	}
	seen := map[bool]bool{}
	for seed := range uint64(50) {
		seen[readStopsAtBadPage(t, m.CrashClone(rand.New(rand.NewPCG(seed, 0))))] = true
	}
	if len(seen) != 2 {
		t.Errorf("the only result is %v", seen)
	}
}
