package repair

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// resetResurvey erases the resurvey's progress from the identity of a closed disk, as an older release does.
func (r *testReplica) resetResurvey(m *vfs.Mem) {
	for _, name := range []string{"/disk/disk", "/disk/disk" + chunkstore.MirrorSuffix} {
		f, err := m.Open(name)
		r.check(err)
		b := make([]byte, 124)
		_, err = f.ReadAt(b, 0)
		clear(b[107:112])
		binary.LittleEndian.PutUint32(b[120:], checksum.Of(b[64:120]))
		r.check(errors.Join(err, f.Close(), m.Overwrite(name, b, 0)))
	}
}

// I-15, I-17
func TestACurrentReplicaRestoresTheBlocksThatAnOlderRowLacks(t *testing.T) {
	restoreUnlistedBlock(t, ashlar.Member{Disk: 2, State: ashlar.InSync})
	restoreUnlistedBlock(t, ashlar.Member{Disk: 2, State: ashlar.Syncing})
}

func restoreUnlistedBlock(t *testing.T, source ashlar.Member) {
	synctest.Test(t, func(t *testing.T) {
		m := vfs.NewMem()
		r, other := newTestReplica(t, m), newTestReplica(t, vfs.NewMem())
		r.check(other.store.SetGroup(chunkstore.GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}, LastInSync: 1}))
		// Once the file is gone, a write that it lacked looks like a write that only its row lacked.
		p := other.want[:block]
		r.check(other.store.Write(truncatedChunk, &chunkstore.Write{Len: block, Data: p, Sums: checksum.Append(nil, 0, p), ChunkSize: 4 << 20, Epoch: 1}))
		r.check(errors.Join(r.store.Close(), m.Remove(chunkPath)))
		r.resetResurvey(m)
		r.open(chunkstoretest.Place{FS: m, Dir: "/disk"}.Config())
		synctest.Wait() // the resurvey passes the missing file
		repairer := Repairer{
			Store: r.store, Log: slog.New(slog.DiscardHandler), Cluster: other, MergeStep: new(sync.Mutex), Epoch: 2, Primary: true,
			Peers: []Peer{{Member: source}},
		}
		r.check(repairer.Chunk(t.Context(), truncatedChunk))
		want := slices.Concat(p, make([]byte, writtenAt-block), r.want)
		got, err := chunkstoretest.Read(r.store, truncatedChunk, 0, uint32(len(want)))
		if r.check(err); !bytes.Equal(got, want) {
			t.Error("the repaired chunk has wrong bytes")
		}
	})
}
