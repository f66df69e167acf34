package chunkstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// allocates reports whether an operation needs a new block or inode.
func allocates(m *vfs.Mem, op errfs.Op) bool {
	info, err := m.Stat(op.Path)
	switch op.Kind {
	case errfs.Create, errfs.Mkdir:
		return err != nil
	case errfs.Write:
		if err != nil { // the open file was renamed
			info, err = m.Stat(strings.TrimSuffix(op.Path, ".tmp"))
		}
		return err != nil || op.Off+int64(op.Len) > (info.Size()+block-1)/block*block
	}
	return op.Kind == errfs.Preallocate
}

// fullFS is a file system in which another program takes all space that is freed, until freed is set.
func fullFS(m *vfs.Mem, freed *atomic.Bool) vfs.FS {
	return errfs.Wrap(m, func(op errfs.Op) error {
		if !freed.Load() && allocates(m, op) {
			return syscall.ENOSPC
		}
		return nil
	})
}

func (x *cataloged) size(names ...string) int64 {
	x.t.Helper()
	size, err := smallestSize(x.fs, names...)
	must(x.t, err)
	return size
}

func TestAFullDiskOpensForReadsAndDeletions(t *testing.T) {
	for name, stop := range map[string]func(*cataloged){
		"stopped":    func(x *cataloged) { must(x.t, x.d.Close()) },
		"killed":     func(x *cataloged) { must(x.t, x.d.Abandon()) },
		"power loss": func(x *cataloged) { must(x.t, x.d.Abandon()); x.fs = x.fs.CrashClone(nil) },
	} {
		for _, mirrors := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", mirrors ", mirrors), func(t *testing.T) {
				x, freed := newCataloged(t), new(atomic.Bool)
				must(t, x.d.marks.expireAll())
				x.checkpoint()
				x.d.ConfirmInventory(1)
				x.write(0, block, 3)
				for epoch := ashlar.Epoch(1); epoch <= 3; epoch++ {
					if stop(x); !mirrors {
						for _, name := range []string{identityName, marksName, groupsName} {
							must(t, removeMirror(x.fs, "/disk/"+name+MirrorSuffix))
						}
					}
					x.d = openIn(t, fullFS(x.fs, freed), "/disk")
					if r, _ := x.d.Group(1); r.Config.Epoch != epoch || x.damagedRegions() != 0 || x.d.InventoryRebuilt(1) || x.d.IsSuspect(x.key) != (name == "power loss") {
						t.Fatalf("opening %d: epoch %d, rebuilt %v, suspect %v", epoch, r.Config.Epoch, x.d.InventoryRebuilt(1), x.d.IsSuspect(x.key))
					}
					must(t, errors.Join(x.d.BeginLife(), x.d.LifeKnown(), x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: epoch + 1}})))
				}
				for _, name := range []string{identityName, marksName, groupsName} {
					if mirrors && x.size("/disk/"+name+MirrorSuffix) == 0 {
						t.Errorf("%s has lost its mirror", name)
					}
				}
				if must(t, x.d.DeleteLayer(1, 5)); !x.d.isGone(x.name()) {
					t.Error("the deleted chunk has a file")
				}
				freed.Store(true)
				x.write(0, block, 4)
				if x.d.maintain(true); x.size("/disk/marks", "/disk/marks.mirror", "/disk/groups", "/disk/groups.mirror") == 0 {
					t.Error("a mirror is missing although there is space")
				}
			})
		}
	}
}

func TestAFullDiskCompactsItsJournals(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	x.d = openIn(t, fullFS(x.fs, new(atomic.Bool)), "/disk")
	const last = journalPrealloc / 16
	for gen := range ashlar.Generation(last) {
		must(t, x.d.SetGeneration(1, 5, gen+1))
	}
	must(t, x.d.Abandon())
	if x.open(); x.d.Generation(1, 5) != last {
		t.Errorf("generation %d, want %d", x.d.Generation(1, 5), last)
	}
}

// I-4, I-8.
func TestRepeatedPowerLossesWhileAFullDiskOpensLoseNoRecord(t *testing.T) {
	x, rng := newCataloged(t), rand.New(rand.NewPCG(1, 2))
	for l := range ashlar.LayerID(100) { // several sectors
		must(t, x.d.SetGeneration(1, 10+l, 2))
	}
	must(t, x.d.Abandon())
	var open func(m *vfs.Mem, depth int)
	open = func(m *vfs.Mem, depth int) {
		var crashed []*vfs.Mem
		d := openIn(t, errfs.Wrap(fullFS(m, new(atomic.Bool)), func(op errfs.Op) error {
			if depth > 0 && op.Kind == errfs.Sync {
				crashed = append(crashed, m.CrashClone(rng))
			}
			return nil
		}), "/disk")
		if must(t, d.Abandon()); len(d.Generations(1)) != 100 || len(d.MayBeTorn(x.key)) == 0 {
			t.Fatalf("%d generations, torn ranges %v", len(d.Generations(1)), d.MayBeTorn(x.key))
		}
		for _, m := range crashed {
			open(m, depth-1)
		}
	}
	open(x.fs.CrashClone(nil), 2)
}
