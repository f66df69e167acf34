package chunkstore_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

func TestAFrozenLayerSurvivesAPowerLoss(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	d := chunkstoretest.Place{FS: m, Dir: "/disk"}.Format(t)
	var want [4][]byte
	for i := range want {
		want[i] = bytes.Repeat([]byte{byte(i + 1)}, 16*block)
		if err := chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: 10, Index: uint32(i)}, 0, want[i], 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Freeze(1, 10, 2, []ashlar.LayerID{30, 31}); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(4) {
		c := chunkstoretest.Place{FS: m.CrashClone(rand.New(rand.NewPCG(seed, 1))), Dir: "/disk"}.Config()
		c.BootID = "the boot after the power loss"
		after := chunkstoretest.Open(t, c)
		vet(t, after, "after the power loss")
		shows(t, after, "after the power loss", 31, want)
	}
}
