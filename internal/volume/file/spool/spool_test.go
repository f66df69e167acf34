package spool

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool/spooltest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type fixedSession struct{}

func (fixedSession) Session() ashlar.SessionID                   { return 5 }
func (fixedSession) Cluster() (ashlar.ClusterID, ashlar.History) { return ashlar.ClusterID{1}, 1 }

func newSpool(t testing.TB) (*Spool, *spooltest.Memory) {
	storage := new(spooltest.Memory)
	s, err := New(storage, fixedSession{}, 1, "boot")
	if err != nil {
		t.Fatal(err)
	}
	return s, storage
}

func load(t *testing.T, storage Storage) *Spool {
	s, err := Load(storage, "boot")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func symlink(number uint64, target string) *Change {
	return &Change{Number: number, Journaled: wire.Journaled{Body: &wire.Make{Name: "l", Type: ashlar.TypeSymlink, Target: target}}}
}

func TestChangesWrapAroundWithoutOverwritingEachOther(t *testing.T) {
	s, storage := newSpool(t)
	if s.AddChange(symlink(1, strings.Repeat("x", changeSlotSize))) {
		t.Error("a change that exceeds its slot was accepted")
	}
	n := uint64(0)
	for s.AddChange(symlink(n+1, "t")) {
		n++
	}
	s.Done(10)
	for s.AddChange(symlink(n+1, "t")) {
		n++
	}
	got := load(t, storage).changes
	if n != changeSlots+10 || len(got) != changeSlots || got[0].Number != 11 || got[len(got)-1].Number != n {
		t.Errorf("accepted %d changes, and loaded %d from number %d on", n, len(got), got[0].Number)
	}
}

func TestFilesAreBoundedAndReuseFreedSpace(t *testing.T) {
	s, storage := newSpool(t)
	add := func(k int, old *Entry) *Entry {
		return s.AddFile(&File{Inode: ashlar.Inode(k), Name: strings.Repeat("n", ashlar.NameMax)}, bytes.Repeat([]byte{byte(k)}, FileSizeMax-k), old)
	}
	var all []*Entry
	for e := add(0, nil); e != nil; e = add(len(all), nil) {
		all = append(all, e)
	}
	if len(all) != dataMax/FileSizeMax || add(100, all[0]) != nil {
		t.Fatalf("the spool has taken %d files, or one more", len(all))
	}
	all[3].Release()
	if add(100, all[5]) == nil || add(101, nil) == nil {
		t.Fatal("freed space is not used again")
	}
	loaded := load(t, storage).files
	if len(loaded) != len(all) {
		t.Errorf("loaded %d files, want %d", len(loaded), len(all))
	}
	for _, e := range loaded {
		k, data := int(e.record.Inode), make([]byte, e.record.size)
		if err := read(storage, data, dataStart+int64(e.record.offset)); err != nil || k == 3 || k == 5 || bytes.Count(data, []byte{byte(k)}) != FileSizeMax-k {
			t.Errorf("file %d was released, or has other data: %v", k, err)
		}
	}
}

func TestADamagedHeaderIsAnError(t *testing.T) {
	_, storage := newSpool(t)
	storage.WriteAt([]byte{0xff}, frameSize+3)
	if _, err := Load(storage, "boot"); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("got %v", err)
	}
}

func FuzzRecords(f *testing.F) {
	for _, r := range []record{&header{boot: "boot"}, symlink(1, "t"), &fileRecord{File: File{Name: "f"}, size: 1}} {
		b, err := encode(nil, changeSlotSize, r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b[frameSize:])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		slot := make([]byte, changeSlotSize)
		copy(slot, body)
		for _, r := range []record{new(header), new(Change), new(fileRecord)} {
			decode(slot, r)
			c := wire.Decoder(body)
			if r.fields(c); c.Finish() != nil {
				continue
			}
			b, err := encode(nil, frameSize+len(body), r)
			if err != nil || !decode(b, r) {
				t.Errorf("%T does not survive its encoding: %v", r, err)
			}
		}
	})
}
