package wal

import (
	"errors"
	"math/rand/v2"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar"
)

func TestTheIndexFollowsAppendsReplacementsAndMarks(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		l, st := open(t, newDisk(t))
		var m model
		for range 100 {
			b := step(rng, &m)
			ok(t, l.Append(b))
			ok(t, l.Truncate())
			m.append(b)
			entries, err := st.Index.ReadAll(m.base()+1, m.base()+1+uint64(len(m.entries)))
			ok(t, err)
			ok(t, m.check(&State{Hard: m.hard, Mark: m.mark, Entries: entries}))
			if _, err := st.Index.Read(m.base()+1+uint64(len(m.entries)), 1<<40, 1<<20); !errors.Is(err, ErrNoEntry) {
				t.Fatalf("seed %d: reading beyond the last entry: %v", seed, err)
			}
		}
		ok(t, l.Close())
	}
}

func TestReadingEntriesRespectsTheSizeLimitAndFindsDamage(t *testing.T) {
	disk := newDisk(t)
	l, st := open(t, disk)
	defer l.Close()
	ok(t, l.Append(Batch{Entries: []*raftpb.Entry{entry(1, 1, 300), entry(2, 1, 300), entry(3, 1, 300)}}))
	for limit, want := range map[uint64]int{1: 1, 600: 2, 900: 3} {
		if entries, err := st.Index.Read(1, 4, limit); err != nil || len(entries) != want {
			t.Errorf("limit %d: %d entries, want %d: %v", limit, len(entries), want, err)
		}
	}
	ok(t, disk.Overwrite("/log/"+segmentName(1), []byte{0xFF}, 2*sector+100))
	if _, err := st.Index.Read(1, 4, 900); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("reading a damaged frame: %v", err)
	}
}
