package backupfile

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func testLog(fsys vfs.FS) *Log {
	return &Log{FS: fsys, Path: "/log", Limit: 8 * segmentSize, Fits: func(uint64) bool { return true }}
}

func oneEntry(index uint64, size int) wire.LogBatch {
	return wire.LogBatch{First: index, Entries: []wire.LogEntry{{Term: 1, Data: bytes.Repeat([]byte{byte(index)}, size)}}}
}

func appendEntries(t *testing.T, l *Log, first, last uint64, size int) (state *wire.LogState) {
	t.Helper()
	for i := first; i <= last; i++ {
		var err error
		state, err = l.Append(&wire.AppendLog{History: 1, Batch: oneEntry(i, size)})
		ok(t, err)
	}
	return state
}

func wantRanges(t *testing.T, l *Log, want string) {
	t.Helper()
	if got, err := l.Ranges(); err != nil || fmt.Sprint(got) != want {
		t.Fatalf("the ranges are %v, want %s: %v", got, want, err)
	}
}

func TestArchivedEntriesSurviveAPowerLossAndShowTheirGaps(t *testing.T) {
	mem := vfs.NewMem()
	appendEntries(t, testLog(mem), 5, 9, segmentSize/2)
	l := testLog(mem.CrashClone(nil))
	appendEntries(t, l, 8, 11, segmentSize/2) // a new leader repeats two entries
	if s := appendEntries(t, l, 20, 21, 10); s.First != 20 || s.Last != 21 {
		t.Errorf("after a gap, the state is %+v", s)
	}
	wantRanges(t, l, "[{1 5 11} {1 20 21}]")
	for i := uint64(5); i <= 11; i++ {
		b, err := l.Read(1, i)
		if ok(t, err); !bytes.Equal(b.Entries[0].Data, oneEntry(i, segmentSize/2).Entries[0].Data) {
			t.Errorf("entry %d has other data", i)
		}
	}
}

func TestADamagedEntryIsNeverReturned(t *testing.T) {
	l := testLog(vfs.NewMem())
	appendEntries(t, l, 1, 3, 1000)
	f, err := l.FS.Open(l.pathOf(l.newest()))
	ok(t, err)
	_, err = f.WriteAt([]byte("x"), 1500)
	ok(t, errors.Join(err, f.Close()))
	if b, err := l.Read(1, 1); err != nil || len(b.Entries) != 1 {
		t.Errorf("before the damage: %v, %v", b, err)
	}
	if _, err := l.Read(1, 2); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("the damaged entry: %v", err)
	}
	wantRanges(t, testLog(l.FS), "[{1 1 1}]")
}

func TestTheArchiveStaysWithinItsLimitAndAsksForABackup(t *testing.T) {
	l := testLog(vfs.NewMem())
	if s := appendEntries(t, l, 1, 2, segmentSize); s.Crowded {
		t.Errorf("a small archive has the state %+v", s)
	}
	if s := appendEntries(t, l, 3, 20, segmentSize); !s.Crowded || s.Bytes > l.Limit {
		t.Errorf("a full archive has the state %+v", s)
	}
	ok(t, l.Trim(1, 17))
	wantRanges(t, l, "[{1 18 20}]")

	// A full disk gives up only the entries that the newest backup has.
	l.Fits = func(uint64) bool { return false }
	if _, err := l.Append(&wire.AppendLog{History: 1, Backup: 18, Batch: oneEntry(21, 1)}); !errors.Is(err, ashlar.NoSpace) {
		t.Errorf("an append to a full disk: %v", err)
	}
	wantRanges(t, l, "[{1 19 20}]")
}

func FuzzSegment(f *testing.F) {
	a, b := oneEntry(1, 3), oneEntry(2, 0)
	f.Add(slices.Concat(encodeBatch(&a), encodeBatch(&b)), "00000001-0000000000000001-0000000000000002"+SegmentSuffix)
	f.Fuzz(func(t *testing.T, frames []byte, name string) {
		file := append(segmentHeader(ashlar.ClusterID{}).Encode(), frames...)
		all, end, err := DecodeSegment(file, ashlar.ClusterID{}, name)
		ok(t, err)
		if again, _, _ := DecodeSegment(file[:end], ashlar.ClusterID{}, name); !reflect.DeepEqual(all, again) {
			t.Errorf("the valid part has %v, and the whole file %v", again, all)
		}
		if r, _ := VerifySegment(file, name); r.First != all.First {
			t.Errorf("the range %v does not begin at %d", r, all.First)
		}
	})
}
