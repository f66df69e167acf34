package vfs

import (
	"errors"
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
