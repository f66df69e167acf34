package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/storetest"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
)

const dir = "/disk"

var pebble = pebbleenv.NewEngine(1 << 20)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tiny makes a few transactions fill a journal, a segment and a step of the cleaner.
func tiny(rng *rand.Rand) store.Sizes {
	return store.Sizes{
		Journal: 256 << 10, Inline: 12 << 10, Segment: 512 << 10, Unsynced: 400 << 10, Reserve: 1 << 20, Ballast: 16 << 10,
		Cache: 16 << 10 << rng.IntN(6), Cost: 8 << rng.IntN(6), Writers: 1 + rng.IntN(2), Pieces: 6 * rng.IntN(2),
	}
}

// machine is a store and its model.
type machine struct {
	*store.Store
	config store.Config
	groups []*storetest.Group
	rng    *rand.Rand
}

func newMachine(t testing.TB, fsys vfs.FS, engine sorted.Engine, seed uint64) *machine {
	stripes, rng := new(storetest.Stripes), rand.New(rand.NewPCG(seed, 0))
	m := &machine{config: store.Config{FS: fsys, Dir: dir, Engine: engine, Stripes: stripes, Sizes: tiny(rng), Manual: true}, rng: rng}
	for id := range ashlar.PGID(2) {
		m.groups = append(m.groups, storetest.NewGroup(id+1, seed, stripes))
	}
	must(t, errors.Join(vfs.MakeDir(fsys, dir), store.Create(m.config)))
	return m
}

// on returns a closed copy of the machine, for a copy of its disk.
func (m *machine) on(fsys vfs.FS) *machine {
	clone := &machine{config: m.config, rng: rand.New(rand.NewPCG(1, 2))}
	clone.config.FS = fsys
	for _, g := range m.groups {
		clone.groups = append(clone.groups, g.Clone())
	}
	return clone
}

// open opens the store, and checks that the crash has lost only what it may.
func (m *machine) open(crash storetest.Crash) (err error) {
	if m.Store, err = store.Open(m.config); err != nil {
		return err
	}
	if reason := m.Incomplete(); reason != "" {
		err = fmt.Errorf("the store is incomplete: %s", reason)
	}
	for _, g := range m.groups {
		err = errors.Join(err, g.Recover(m.Store, crash))
	}
	return err
}

// check compares the store with the model, and allows some damaged blocks.
func (m *machine) check(damagedMax int) error {
	for _, g := range m.groups {
		damaged, err := g.Check(m.Store)
		if damagedMax -= damaged; err != nil || damagedMax < 0 {
			return errors.Join(err, fmt.Errorf("group %d has %d damaged blocks", g.ID, damaged))
		}
	}
	return nil
}

// act does a random operation on a group.
func (m *machine) act(g *storetest.Group, rng *rand.Rand) (err error) {
	switch n := rng.IntN(100); {
	case n < 72:
		return g.Commit(m.Store)
	case n < 86:
		return g.Sync(m.Store)
	case n < 88:
		return g.Release(m.Store)
	case n < 90:
		return m.Checkpoint()
	case n < 91:
		return m.StartSweep()
	}
	_, err = m.Step()
	return err
}

func (m *machine) run(operations int) error {
	for range operations {
		if err := m.act(m.groups[m.rng.IntN(len(m.groups))], m.rng); err != nil {
			return err
		}
	}
	return nil
}

func forSeeds(t *testing.T, few uint64, test func(t *testing.T, seed uint64)) {
	for seed := range crashtest.Seeds(t, few) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// engineFor returns Pebble for some seeds. The other engine is much faster.
func engineFor(seed uint64) sorted.Engine {
	if seed%4 == 1 {
		return pebble
	}
	return sortedtest.Engine{}
}

func TestRandomTransactionsAndRestartsEqualTheModel(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		mem := vfs.NewMem()
		m := newMachine(t, mem, engineFor(seed), seed)
		must(t, m.open(storetest.Kill))
		for range 40 {
			for range 25 {
				must(t, errors.Join(m.run(1), m.groups[0].CheckRead(m.Store), m.groups[1].CheckRead(m.Store)))
			}
			must(t, errors.Join(m.groups[0].Move(m.Store), m.groups[0].CheckFetch(m.Store), m.check(0)))
			switch m.rng.IntN(10) {
			case 0:
				must(t, errors.Join(m.Close(), m.open(storetest.Kill)))
			case 1:
				m.Abandon()
				must(t, m.open(storetest.Kill))
			case 2:
				mem = mem.CrashClone(m.rng)
				m.Abandon()
				m.config.FS = mem
				must(t, m.open(storetest.PowerLoss))
			case 3:
				must(t, m.Audit())
			}
		}
		must(t, errors.Join(m.Audit(), m.check(0), m.Close()))
	})
}

func TestGroupsEqualTheModelBesideTheBackgroundWork(t *testing.T) {
	forSeeds(t, 2, func(t *testing.T, seed uint64) {
		m := newMachine(t, vfs.NewMem(), engineFor(seed), seed)
		m.config.Manual = false
		for id := range ashlar.PGID(4) {
			m.groups = append(m.groups, storetest.NewGroup(id+3, seed, m.config.Stripes.(*storetest.Stripes)))
		}
		must(t, m.open(storetest.Kill))
		var wg sync.WaitGroup
		for _, g := range m.groups {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(seed, uint64(g.ID)))
				for range 300 {
					if err := errors.Join(m.act(g, rng), g.CheckRead(m.Store), g.CheckRead(m.Store)); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		must(t, errors.Join(m.check(0), m.Audit(), m.Close()))
	})
}
