package inspect

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tiered is a replica and three disks for the shards of a 2+1 code.
type tiered struct {
	replica *chunkstore.Disk
	dirs    []string // the replica's comes last
	stores  []*shardstore.Store
}

var tieredChunk = chunkstore.Key{Group: 1, Layer: 9}

func newTiered(t *testing.T) *tiered {
	top := t.TempDir()
	c := &tiered{dirs: []string{top + "/a", top + "/b", top + "/c", top + "/replica"}}
	for _, dir := range c.dirs[:3] {
		must(t, openDisk(t, dir).Close())
		s := shardstore.New(shardstore.Config{
			FS: vfs.OS, Dir: dir, Cluster: testCluster, Reserve: func(uint64) error { return nil }, Enable: func() error { return nil },
		})
		must(t, s.Recover())
		c.stores = append(c.stores, s)
	}
	c.replica = openDisk(t, c.dirs[3])
	inSync(t, c.replica, 1, 5)
	return c
}

// encode writes 300,000 new bytes to the chunk, and moves them into a stripe.
func (c *tiered) encode(t *testing.T, epoch ashlar.Epoch) ([]byte, wire.StripeID) {
	data, o, code := make([]byte, 300_000), origin(7, "main:/cold"), wire.Code{Data: 2, Parity: 1}
	rand.NewChaCha8([32]byte{byte(epoch)}).Read(data[:200_000])
	copy(data[200_000:], bytes.Repeat([]byte("compressible"), 9000))
	put(t, c.replica, tieredChunk, 0, data, 5, o)
	source, err := chunkstore.OpenStripeSource(c.replica, tieredChunk)
	must(t, err)
	b := stripe.NewBuilder(code, new(stripe.Compressor), source.Size())
	cold, err := source.Read(b.Add)
	source.Close()
	must(t, err)
	e, err := b.Finish()
	must(t, err)
	id := wire.StripeID{Set: 3, Group: 1, Epoch: epoch, Nonce: 1, Code: code, ShardSize: e.ShardSize}
	info := e.Info(stripe.Chunk{Key: wire.ChunkKey{Layer: 9}, Size: testChunk, End: uint32(len(data)), Origin: o})
	for p, s := range c.stores {
		w, err := s.Create(shardstore.Slot{Set: 3, Code: code, Position: uint8(p)}, id)
		must(t, err)
		must(t, errors.Join(w.Write(slices.Concat(slices.Collect(e.Pieces(p))...), nil), w.Seal(&info)))
		w.Close()
	}
	cold.Ref, cold.Verified = wire.StripeRef{ID: id, Layout: e.Layout}, true
	must(t, chunkstore.Release(c.replica, tieredChunk, cold))
	return data, id
}

func TestColdBlocksAreDecodedFromTheGivenDisks(t *testing.T) {
	c := newTiered(t)
	want, _ := c.encode(t, 5)
	put(t, c.replica, tieredChunk, 8192, bytes.Repeat([]byte("h"), 4096), 5, origin(7, "main:/cold"))
	copy(want[8192:], bytes.Repeat([]byte("h"), 4096))
	must(t, c.replica.Close())
	for _, dirs := range [][]string{c.dirs, c.dirs[1:]} {
		out, files := rebuild(t, false, dirs...)
		if f := files["main/cold"]; len(files) != 1 || !f.Complete() || !bytes.Equal(read(t, out+"/main/cold"), want) {
			t.Errorf("from %d disks: %+v", len(dirs), f.Result)
		}
	}
	// The replica keeps the overwritten block and the last block.
	_, files := rebuild(t, false, c.dirs[2:]...)
	if got, want := files["main/cold"].Result.Lost, []Range{{0, 8192}, {12288, 299008 - 12288}}; !slices.Equal(got, want) {
		t.Errorf("with the parity alone, %v is lost, want %v", got, want)
	}
}

func TestAGroupWithoutReplicasIsRecoveredFromItsNewestLiveStripes(t *testing.T) {
	c := newTiered(t)
	c.encode(t, 3)
	want, _ := c.encode(t, 4)
	_, retired := c.encode(t, 5)
	must(t, c.replica.Close())
	for _, s := range c.stores {
		must(t, s.Change(wire.ShardRetire, []wire.StripeID{retired}, 1))
	}
	out, files := rebuild(t, false, c.dirs[1:3]...)
	f := files["main/cold"]
	if len(files) != 1 || !bytes.Equal(read(t, out+"/main/cold"), want) || f.Complete() || f.OnlyStripes != 1 || f.Result.Stale != uint64(len(want)) {
		t.Errorf("%+v %+v", f, f.Result)
	}
}

func TestTheStripeOfADeletedChunkIsNotRecovered(t *testing.T) {
	c := newTiered(t)
	c.encode(t, 5)
	must(t, errors.Join(c.replica.Close(), os.RemoveAll(c.dirs[3]+"/chunks/00000001")))
	if _, files := rebuild(t, true, c.dirs...); len(files) > 0 {
		t.Errorf("recovered %v", files)
	}
}

func TestShardFilesAreVerified(t *testing.T) {
	c := newTiered(t)
	_, id := c.encode(t, 5)
	must(t, errors.Join(c.replica.Close(), c.stores[0].SetScrubCursor(id)))
	if w, _ := walk(t, filepath.Dir(c.dirs[0]), false); w.Totals.Damaged+w.Totals.Foreign+w.Totals.Failed > 0 {
		t.Fatalf("intact disks: %+v", w.Totals)
	}
	for i, off := range []int64{0, 5000} {
		names, _ := filepath.Glob(c.dirs[i] + "/shards/*/*/*")
		f, err := os.OpenFile(names[0], os.O_RDWR, 0)
		must(t, err)
		_, err = f.WriteAt([]byte("XXXX"), off)
		must(t, errors.Join(err, f.Close()))
		if r := Look(Options{FS: vfs.ReadOnly}, names[0]); r.Kind != "shard" || r.Status != Damaged {
			t.Errorf("after a change at offset %d: %+v", off, r)
		}
	}
}
