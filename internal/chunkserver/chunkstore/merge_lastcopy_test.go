package chunkstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// chunkPair is a disk with a chunk in two layers. The first block of the lower chunk has the bytes data.
type chunkPair struct {
	t            *testing.T
	fs           *vfs.Mem
	d            *Disk
	lower, upper Key
	data         []byte
	hook         atomic.Pointer[errfs.Injector]
}

func newChunkPair(t *testing.T) *chunkPair {
	x := &chunkPair{t: t, fs: vfs.NewMem(), lower: Key{1, 5, 0}, upper: Key{1, 10, 0}, data: imageWrite(0, 1).Data}
	must(t, Format(x.fs, "/d", testCluster))
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if hook := x.hook.Load(); hook != nil && op.Path == x.d.chunkPath(x.upper) {
			return (*hook)(op)
		}
		return nil
	}), "/d")
	t.Cleanup(func() { x.onUpperFile(func(errfs.Op) error { return nil }); must(t, x.d.Close()) })
	must(t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}}))
	must(t, x.d.Write(x.lower, imageWrite(0, 1)))
	must(t, x.d.SetStacks(1, []wire.Stacked{{Layer: 10, Parent: 5, Hidden: wire.HiddenNone}}))
	return x
}

func (x *chunkPair) onUpperFile(hook errfs.Injector) { x.hook.Store(&hook) }

func (x *chunkPair) storeUpper(b wire.Block) {
	must(x.t, x.d.Store(x.upper, &wire.Blocks{ChunkSize: ashlar.ChunkSizeImage, List: []wire.Block{b}}, false, 1))
	must(x.t, x.d.SyncGroup(1))
}

// storeRottedCopy gives the upper block wrong bytes, the lower block's CRC-32C and no hash.
func (x *chunkPair) storeRottedCopy() {
	x.storeUpper(wire.Block{State: Lost, Flags: wire.BlockKnown, Fingerprint: wire.Fingerprint{Sum: checksum.Of(x.data)}, Data: imageWrite(0, 9).Data})
}

func (x *chunkPair) hasLowerBytes(d *Disk) bool {
	got, err := d.Inspect(x.upper, 0, block)
	must(x.t, err)
	return got.List[0].State == Lost && bytes.Equal(got.List[0].Data, x.data)
}

func TestAFillStepVerifiesOnlyTheRecordsOfItsRange(t *testing.T) {
	x := newChunkPair(t)
	must(t, x.d.Write(x.upper, imageWrite(0, 2)))
	x.onUpperFile(func(op errfs.Op) error {
		if op.Kind == errfs.Read {
			t.Errorf("read %d bytes at %d, although the records are cached", op.Len, op.Off)
		}
		return nil
	})
	must(t, VerifyFilled(x.d, x.upper, Region{Len: 1 << 20}, 2))
}

// A client has rewritten a block with the same bytes. All requests to the layer wait for a Take.
func TestATakeRereadsOnlyCopiesThatItsEpochHasNotVerified(t *testing.T) {
	for later := range int32(2) {
		x := newChunkPair(t)
		must(t, x.d.Write(x.upper, imageWrite(0, 1)))
		must(t, VerifyFilled(x.d, x.upper, Region{Len: 1 << 20}, 5))
		var reads atomic.Int32
		x.onUpperFile(func(op errfs.Op) error {
			if op.Kind == errfs.Read && op.Off >= dataOff(ashlar.ChunkSizeImage) {
				reads.Add(1)
			}
			return nil
		})
		must(t, x.d.Take(1, 5, 10, 0, 1, 5+ashlar.Epoch(later), nil))
		if reads.Load() != later {
			t.Errorf("%d epochs later: got %d reads of data", later, reads.Load())
		}
	}
}

// I-16
func TestUnprovenBytesSurviveACrashAtEachStep(t *testing.T) {
	x, rng := newChunkPair(t), rand.New(rand.NewPCG(1, 1))
	x.d.UseFastDigests()
	x.storeRottedCopy()
	var crashed []*vfs.Mem
	x.onUpperFile(func(op errfs.Op) error {
		if op.Kind&errfs.Mutation != 0 {
			crashed = append(crashed, x.fs.KillClone(), x.fs.CrashClone(nil))
		}
		for i := 0; op.Kind == errfs.Sync && i < 12; i++ { // few crashes tear a page
			crashed = append(crashed, x.fs.CrashClone(rng))
		}
		return nil
	})
	must(t, x.d.Take(1, 5, 10, 0, 1, 2, nil))
	for i, fs := range crashed {
		d := openIn(t, fs, "/d")
		d.UseFastDigests()
		must(t, errors.Join(d.ClearSuspect(x.lower), d.ClearSuspect(x.upper), d.Take(1, 5, 10, 0, 1, 3, nil)))
		if !x.hasLowerBytes(d) {
			t.Errorf("crash %d of %d has lost the lower bytes", i, len(crashed))
		}
		must(t, d.Close())
	}
}

// I-16, I-17
func TestUnprovenBytesSurviveAFullDiskAtEachStep(t *testing.T) {
	for failing := int32(1); ; failing++ {
		x := newChunkPair(t)
		x.d.UseFastDigests()
		x.storeRottedCopy()
		var changes atomic.Int32
		x.onUpperFile(func(op errfs.Op) error {
			if op.Kind&(errfs.Write|errfs.PunchHole) != 0 && changes.Add(1) == failing {
				return syscall.ENOSPC
			}
			return nil
		})
		if x.d.Take(1, 5, 10, 0, 1, 2, nil) == nil && changes.Load() < failing {
			return
		}
		must(t, x.d.Take(1, 5, 10, 0, 1, 2, nil))
		if !x.hasLowerBytes(x.d) {
			t.Errorf("the failure of change %d has lost the lower bytes", failing)
		}
	}
}

// Releases 0.12.0 and 0.13.0 accept any bytes in the same layer that have the CRC-32C. I-15
func TestAnOlderReplicaIsOfferedNoLowerBytesWithItsCRC(t *testing.T) {
	x := newChunkPair(t)
	x.storeRottedCopy()
	must(t, x.d.Take(1, 5, 10, 0, 1, 2, nil))
	if x.hasLowerBytes(x.d) {
		t.Error("the upper block has the lower bytes before the upgrade is finished")
	}
}

// I-16
func TestAnUnreadablePageDoesNotDiscardTheRemainsOfOtherPages(t *testing.T) {
	x := newChunkPair(t)
	x.storeUpper(wire.Block{State: Lost})
	x.onUpperFile(func(op errfs.Op) error {
		if op.Kind == errfs.Read && op.Off < 2*pageSize && op.Off+int64(op.Len) > pageSize {
			return syscall.EIO
		}
		return nil
	})
	c, err := x.d.get(x.upper)
	must(t, err)
	c.mu.Lock()
	c.pages[1] = nil
	c.mu.Unlock()
	x.d.handles.release(c)
	if err := KeepRemainsOf(x.d, x.lower); err != nil || !x.hasLowerBytes(x.d) {
		t.Errorf("the upper block lacks the lower bytes: %v", err)
	}
}

// I-8
func TestAPowerLossKeepsAChunkThatMovesToANewDirectory(t *testing.T) {
	const lower, upper = 1, fanout
	for _, exists := range []bool{false, true} {
		m := newModelDisk(t)
		m.write(wire.ChunkKey{Layer: lower})
		must(t, m.d.Freeze(1, lower, 2, []ashlar.LayerID{upper}))
		if exists { // as after an unsynced write to another file
			must(t, m.fs.MkdirAll(m.d.slotDir(1, slotOf(upper))))
		}
		for i, image := range m.crashImages(func() { must(t, m.d.Take(1, lower, upper, 0, 1, 2, nil)) }) {
			c, p := &modelDisk{t: t, fs: image}, make([]byte, block)
			c.open()
			if _, zero, err := c.d.Read(Key{1, upper, 0}, 0, block, p); err != nil || zero || !bytes.HasPrefix(p, []byte("data")) {
				t.Errorf("directory exists %v, step %d: wrong data %q, error %v", exists, i, p[:4], err)
			}
			must(t, c.d.Abandon())
		}
	}
}
