package wal

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// A batch takes several writes to the disk and is cut short after any of them: what is
// there of its entries comes with the hard state, which tells of no entry as committed
// that is not there.
func TestEntriesAreNeverAheadOfTheirHardState(t *testing.T) {
	disk := newDisk(t)
	l, _, err := Open(Options{Dir: "/log", FS: disk, Cluster: cluster, SegmentBytes: 3 << 20})
	ok(t, err)
	var entries []*raftpb.Entry
	for i := range uint64(8) {
		entries = append(entries, entry(i+1, 3, frameTarget/2))
	}
	ok(t, l.Append(Batch{Hard: &Hard{Term: 3, Vote: 2, Commit: 5}, Entries: entries}))
	ok(t, l.Close())
	sequences, _, _, err := scanSegments(l.o)
	ok(t, err)
	cuts := 0
	for i, sequence := range sequences {
		b, err := readAll(disk, "/log/"+segmentName(sequence))
		ok(t, err)
		for at := sector; at < len(b); cuts++ {
			_, size, _, whole := decodeFrame(b[at:], sequence)
			if !whole {
				break
			}
			at += size
			left := vfs.NewMem()
			ok(t, left.MkdirAll("/log"))
			for k, s := range sequences[:i+1] {
				of, err := readAll(disk, "/log/"+segmentName(s))
				ok(t, err)
				if k == i {
					of = append(bytes.Clone(b[:at]), make([]byte, sector)...)
				}
				ok(t, vfs.ReplaceFile(left, "/log/"+segmentName(s), of))
			}
			st, err := Read(left, "/log")
			ok(t, err)
			if n := uint64(len(st.Entries)); n > 0 && st.Hard != (Hard{Term: 3, Vote: 2, Commit: min(5, n)}) {
				t.Errorf("%d entries with %+v", n, st.Hard)
			}
		}
	}
	if len(sequences) < 2 || cuts < 5 {
		t.Errorf("%d segments, %d cuts", len(sequences), cuts)
	}
}
