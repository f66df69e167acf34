package vfs

import (
	"errors"
	"syscall"
	"testing"
)

func TestAPageThatCouldNotBeWrittenBackCountsAsClean(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	write := func(f File, s string) {
		t.Helper()
		if _, err := f.WriteAt([]byte(s), 0); err != nil {
			t.Fatal(err)
		}
	}
	read := func(m *Mem, want string) {
		t.Helper()
		b := make([]byte, len(want))
		if f, err := m.Open("/f"); err != nil {
			t.Fatal(err)
		} else if _, err := f.ReadAt(b, 0); err != nil || string(b) != want {
			t.Fatalf("%q, want %q (%v)", b, want, err)
		}
	}
	write(f, "old")
	if err := errors.Join(f.Sync(), m.SyncAll("/")); err != nil {
		t.Fatal(err)
	}
	write(f, "new")
	m.FailWriteback()
	late, err := m.Open("/f")
	if err != nil {
		t.Fatal(err)
	}
	if err := late.Sync(); err != nil {
		t.Errorf("who opened the file later was told: %v", err)
	}
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("who had it open was told %v", err)
	}
	if err := f.Sync(); err != nil {
		t.Errorf("and again: %v", err)
	}
	if err := m.SyncAll("/"); !errors.Is(err, syscall.EIO) {
		t.Errorf("the file system told %v", err)
	}
	if err := m.SyncAll("/"); err != nil {
		t.Errorf("and again: %v", err)
	}
	read(m, "new")
	read(m.CrashClone(nil), "old")
	read(m.KillClone(), "new")
	m.DropCaches()
	read(m, "old")
	write(late, "now")
	if err := late.Flush(); err != nil {
		t.Fatal(err)
	}
	m.FailWriteback() // it was written already
	if err := late.Sync(); err != nil {
		t.Error(err)
	}
	m.DropCaches()
	read(m.CrashClone(nil), "now")
}

func TestALifeEndsWithWhatItRemembers(t *testing.T) {
	m := NewMem()
	life := func(m *Mem) string {
		t.Helper()
		s, err := m.Life("/")
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if life(m) != life(m.KillClone()) {
		t.Error("a killed process takes a file system with it")
	}
	if life(m) == life(m.CrashClone(nil)) || life(m) == life(NewMem()) {
		t.Error("two lives have one name")
	}
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("x"), 0); err != nil {
		t.Fatal(err)
	}
	first := life(m)
	m.FailWriteback()
	if err := m.SyncAll("/"); err == nil || life(m) == first {
		t.Errorf("what was lost is remembered still (%v)", err)
	}
}
