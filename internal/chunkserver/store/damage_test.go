package store_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/storetest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// sector is a place in a file.
type sector struct {
	name string
	off  int64
}

// sectors returns the sectors of a size that are no holes, by the top entry of the store that contains them.
func sectors(disk *vfs.Mem, name string, size int64, into map[string][]sector) map[string][]sector {
	if names, err := disk.List(name); err == nil {
		for _, child := range names {
			sectors(disk, path.Join(name, child), size, into)
		}
		return into
	}
	f, _ := disk.Open(name)
	defer f.Close()
	end, _ := f.Size()
	for off, _ := f.HoleEnd(0); off < end; off, _ = f.HoleEnd(min(off+size, end)) {
		kind := path.Dir(name)
		if kind == dir || path.Base(kind) == "segments" && off < segment.DataStart {
			kind = fmt.Sprint(kind, len(path.Base(name)))
		}
		into[kind] = append(into[kind], sector{name, off})
	}
	return into
}

func (s sector) read(disk *vfs.Mem, size int64) []byte {
	b := make([]byte, size)
	if f, err := disk.Open(s.name); err == nil {
		f.ReadAt(b, s.off)
		f.Close()
	}
	return b
}

// damage spoils a sector in one of the ways in which devices do. earlier is an older state of the disk.
func damage(disk, earlier *vfs.Mem, s sector, size int64, others []sector, rng *rand.Rand) (how string, err error) {
	b := s.read(disk, size)
	switch rng.IntN(5) {
	case 0:
		return "unreadable", disk.MakeUnreadable(s.name, s.off)
	case 1:
		how = "with a flipped bit"
		b[rng.IntN(len(b))>>rng.IntN(6)] ^= 1 << rng.IntN(8)
	case 2:
		how, b = "zeroed", make([]byte, size)
	case 3:
		how, b = "stale", s.read(earlier, size)
	default:
		from := others[rng.IntN(len(others))]
		how, b = fmt.Sprintf("replaced by %v", from), from.read(disk, size)
	}
	info, err := disk.Stat(s.name)
	if err != nil {
		return how, err
	}
	return how, disk.Overwrite(s.name, b[:min(size, info.Size()-s.off)], s.off)
}

// survives opens a damaged machine. One block may be lost, and everything else must go on working.
func (m *machine) survives(work bool) error {
	err := m.open(storetest.PowerLoss)
	if m.Store == nil {
		return err
	}
	defer m.Abandon()
	if err != nil {
		return err
	}
	if err := m.check(1); err != nil || !work {
		return err
	}
	return errors.Join(m.VerifyIndex(), m.run(10), m.Audit(), m.check(1))
}

// I-15, I-17.
func TestAnyOneDamagedSectorAfterAPowerLossSpoilsAtMostOneBlock(t *testing.T) {
	forSeeds(t, 1, func(t *testing.T, seed uint64) {
		rng, earlier := rand.New(rand.NewPCG(seed, 7)), vfs.NewMem()
		atEveryCrash(t, seed, storetest.PowerLoss, 50, func(p crashPoint) error {
			size := int64(512 << (3 * rng.IntN(2)))
			all := sectors(p.disk, dir, size, map[string][]sector{})
			kinds := slices.Sorted(maps.Keys(all))
			candidates := all[kinds[rng.IntN(len(kinds))]]
			s := candidates[rng.IntN(len(candidates))]
			before := earlier
			if rng.IntN(10) == 0 {
				earlier = p.disk.CrashClone(nil)
			}
			how, err := damage(p.disk, before, s, size, candidates, rng)
			if err == nil {
				err = p.survives(rng.IntN(4) == 0)
			}
			if err != nil {
				return fmt.Errorf("%d bytes at %v %s: %w", size, s, how, err)
			}
			return nil
		})
	})
}

// I-16.
func TestAnUnsyncedWriteIsReadFromMemoryIfTheJournalIsDamaged(t *testing.T) {
	mem := disk(200 * mib)
	s := create(t, store.Config{FS: mem, Manual: true})
	must(t, errors.Join(write(s, 1, 0, 2*block, 1), mem.Overwrite(path.Join(dir, "journal"), make([]byte, 16*block), 0)))
	mustRead(t, s, 1, 0, 2*block, 1)
}
