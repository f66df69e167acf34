package chunkstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// tracedDisk records the operations on its chunk files. Its clock stands still.
type tracedDisk struct {
	*Disk
	t   *testing.T
	mu  sync.Mutex
	ops []errfs.Kind
}

func openTraced(t *testing.T, c Config) *tracedDisk {
	x, mem := &tracedDisk{t: t}, vfs.NewMem()
	must(t, Format(mem, "/d", testCluster))
	c.Dir, c.Cluster, c.BootID, c.Reserve, c.Clock = "/d", testCluster, "a", 1, clocktest.Bubble
	c.FS = errfs.Wrap(mem, func(op errfs.Op) error {
		x.mu.Lock()
		defer x.mu.Unlock()
		if strings.Contains(op.Path, "/chunks/") {
			x.ops = append(x.ops, op.Kind)
		}
		return nil
	})
	var err error
	x.Disk, err = Open(c)
	must(t, err)
	t.Cleanup(func() { _ = x.Close() }) // it may be closed already
	return x
}

// trace returns the operations of some kinds that f causes.
func (x *tracedDisk) trace(kinds errfs.Kind, f func()) (out []errfs.Kind) {
	x.ops = nil
	f()
	for _, op := range x.ops {
		if op&kinds != 0 {
			out = append(out, op)
		}
	}
	return out
}

// imageWrite fills a block of an image's chunk with one value.
func imageWrite(b uint32, value byte) *Write {
	w := dataWrite(b*block, bytes.Repeat([]byte{value}, block))
	w.ChunkSize = ashlar.ChunkSizeImage
	return w
}

func (x *tracedDisk) want(k Key, b uint32, value byte) {
	x.t.Helper()
	p := make([]byte, block)
	if _, _, err := x.Read(k, b*block, block, p); err != nil || p[0] != value {
		x.t.Fatalf("block %d of %v has %d, want %d: %v", b, k, p[0], value, err)
	}
}

func (x *tracedDisk) closeChunks() {
	for i := range uint32(x.handles.max.Load()) {
		x.want(Key{9, 1, i}, 0, 0)
	}
}

func TestAReadUnderManySnapshotsOpensOneFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks, top = 6, 31
		x, blocks := openTraced(t, Config{Descriptors: NewDescriptorPool(4)}), []uint32{0, 500, 900} // one for each page of records
		for l := ashlar.LayerID(1); l < top; l++ {
			for _, b := range blocks {
				for i := range uint32(chunks) {
					must(t, x.Write(Key{1, l, i}, imageWrite(b+uint32(l)-1, byte(l))))
				}
			}
			must(t, x.Freeze(1, l, 1, []ashlar.LayerID{l + 1}))
		}
		read := func() {
			for _, b := range blocks {
				for i := range uint32(chunks) {
					x.want(Key{1, top, i}, b, 1)
				}
			}
		}
		read()
		if opens := len(x.trace(errfs.Open, read)); opens > chunks*len(blocks) {
			t.Errorf("%d reads opened %d files", chunks*len(blocks), opens)
		}
		if _, _, ok := x.ReadNow(Key{1, top, chunks - 1}, 900*block, block, make([]byte, block)); !ok {
			t.Error("a repeated read has to wait")
		}
	})
}

func TestReadsThatSkipLayersSeeEveryChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, rng := openTraced(t, Config{Descriptors: NewDescriptorPool(2)}), rand.New(rand.NewPCG(1, 2))
		for l := range ashlar.LayerID(3) {
			must(t, x.Freeze(1, l+1, 1, []ashlar.LayerID{l + 2}))
		}
		model := map[Key][8]byte{}
		for range 3000 {
			k, b := Key{1, 1 + ashlar.LayerID(rng.IntN(4)), rng.Uint32N(2)}, rng.Uint32N(8)
			switch values, n := model[k], rng.IntN(20); {
			case n == 0:
				must(t, x.Delete(k))
				delete(model, k)
			case n == 1:
				must(t, x.SyncGroup(1))
			case n < 6:
				values[b] = byte(1 + rng.IntN(255))
				must(t, x.Write(k, imageWrite(b*145, values[b])))
				model[k] = values
			default:
				from := k
				for from.Layer > 1 && model[from][b] == 0 {
					from.Layer--
				}
				x.want(k, b*145, model[from][b])
			}
		}
	})
}

// I-15.
func TestADamagedUpperLayerIsNeverSkipped(t *testing.T) {
	const b = 500
	for name, zeroed := range map[string]int64{"header": 0, "records": pageSize, "data": dataAlign + b*block, "file": -1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x, upper := openTraced(t, Config{Descriptors: NewDescriptorPool(2)}), Key{1, 2, 0}
				must(t, errors.Join(x.Write(Key{1, 1, 0}, imageWrite(b, 1)), x.Freeze(1, 1, 1, []ashlar.LayerID{2})))
				x.want(upper, b, 1)
				x.closeChunks()
				must(t, errors.Join(x.Write(upper, imageWrite(b, 2)), x.SyncGroup(1)))
				if x.closeChunks(); zeroed < 0 {
					must(t, x.fs.Remove(x.chunkPath(upper)))
				} else {
					f, err := x.fs.Open(x.chunkPath(upper))
					must(t, err)
					_, err = f.WriteAt(emptyPage[:], zeroed)
					must(t, errors.Join(err, f.Close()))
				}
				p := make([]byte, block)
				for range 3 {
					_, _, err := x.Read(upper, b*block, block, p)
					if _, _, ok := x.ReadNow(upper, b*block, block, p); ok || ashlar.KindOf(err) != ashlar.Corrupt {
						t.Fatalf("the damaged block reads as %d: %v", p[0], err)
					}
					x.closeChunks()
				}
			})
		})
	}
}

func TestTheHoleCacheIsBounded(t *testing.T) {
	x, m := holeCache{m: map[Key]holeMap{}}, make(holeMap, regionsMost)
	fit := holeCacheMax / m.memory()
	for i := range uint32(fit + 10) {
		x.put(Key{Index: i}, m)
	}
	if len(x.m) != fit {
		t.Errorf("%d entries, want %d", len(x.m), fit)
	}
}
