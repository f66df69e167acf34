package chunkstore_test

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTornBlocksAreNotHeldAgainstTheDisk(t *testing.T) {
	for name, tc := range map[string]struct {
		boot    string
		counted uint64
	}{
		"power loss": {"the next boot", 0},
		"kill":       {"", 1}, // the block outside the interrupted write
	} {
		t.Run(name, func(t *testing.T) {
			m := vfs.NewMem()
			p := chunkstoretest.Place{FS: m, Dir: "/disk"}
			d, k := p.Format(t), chunkstore.Key{Group: 1, Layer: 30}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			must(chunkstoretest.Write(d, k, 0, bytes.Repeat([]byte{9}, 4*block), 2))
			_, err := d.Inflight().Begin(1, 2, 1, &wire.Inflight{Session: 7, Seq: 1, Layer: k.Layer, Len: 3 * block})
			must(err)
			must(d.Abandon())
			m.ReleaseLocks()
			f, err := m.Open("/disk/chunks/00000001/00/000000000000001e.00000000")
			must(err)
			_, err = f.WriteAt(bytes.Repeat([]byte{8}, 4*block), 64<<10)
			must(err)
			must(f.Close())

			c := p.Config()
			if tc.boot != "" {
				c.BootID = tc.boot
			}
			d = chunkstoretest.Open(t, c)
			verify := func(want uint64) {
				t.Helper()
				_, bad, err := d.Verify(k)
				if must(err); len(bad) != 1 || bad[0].Len != 4*block || d.Damaged() != want {
					t.Fatalf("bad ranges %v, %d blocks counted, want %d", bad, d.Damaged(), want)
				}
			}
			verify(tc.counted)
			d.ClearSuspect(k) // without a repair: from now on it is damage
			verify(1)
		})
	}
}
