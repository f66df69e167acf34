package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/storetest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
)

// crashPoint is a disk as a crash leaves it, and the model at that time.
type crashPoint struct {
	*machine
	disk *vfs.Mem
	at   string
}

// crashes collects crash points. Pebble also writes from goroutines of its own, in which a test cannot stop.
type crashes struct {
	mu     sync.Mutex
	points []crashPoint
}

func (c *crashes) add(m *machine, disk *vfs.Mem, at string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.points = append(c.points, crashPoint{m.on(disk), disk, at})
}

func (c *crashes) take() (points []crashPoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	points, c.points = c.points, nil
	return points
}

// atEveryCrash runs a workload, and calls check for a crash before each of its system calls.
func atEveryCrash(t *testing.T, seed uint64, crash storetest.Crash, operations int, check func(crashPoint) error) {
	mem := vfs.NewMem()
	m, found := newMachine(t, mem, engineFor(seed), seed), new(crashes)
	must(t, errors.Join(m.open(storetest.Kill), m.run(int(seed%8)*40), m.Close()))
	fsys := crashing(mem, seed, crash, func(disk *vfs.Mem, at string) { found.add(m, disk, at) })
	m.config.FS = fsys
	for _, g := range m.groups {
		g.Guard = fsys.Do // a transaction could otherwise finish between the copies of the disk and of the model
	}
	checked := 0
	for i := range operations + 2 {
		switch i {
		case 0:
			must(t, m.open(storetest.Kill))
		case operations + 1:
			must(t, m.Close())
		default:
			must(t, m.run(1))
		}
		for _, p := range found.take() {
			if err := check(p); err != nil {
				t.Fatalf("%s: %v", p.at, err)
			}
			checked++
		}
	}
	if checked < operations/4 {
		t.Fatalf("only %d crashes were checked", checked)
	}
}

func crashing(mem *vfs.Mem, seed uint64, crash storetest.Crash, check func(*vfs.Mem, string)) *crashtest.FS {
	if crash == storetest.Kill {
		return crashtest.NewKill(mem, seed, check)
	}
	return crashtest.New(mem, seed, check)
}

// recovers opens a machine and compares it with its model. With work it also continues to use it.
func (m *machine) recovers(crash storetest.Crash, work bool) error {
	err := m.open(crash)
	if m.Store == nil {
		return err
	}
	defer m.Abandon()
	if err != nil {
		return err
	}
	if err := m.check(0); err != nil || !work {
		return err
	}
	return errors.Join(m.run(10), m.Audit(), m.check(0))
}

// I-8.
func TestAPowerLossAtAnySystemCallKeepsAPrefixWithTheLastSync(t *testing.T) {
	forSeeds(t, 1, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 5))
		atEveryCrash(t, seed, storetest.PowerLoss, 60, func(p crashPoint) error { return p.recovers(storetest.PowerLoss, rng.IntN(8) == 0) })
	})
}

// A start must make durable what it serves, even pages that a failed sync has marked as clean. I-8.
func TestAKillAtAnySystemCallKeepsEveryTransactionBeyondAPowerLoss(t *testing.T) {
	forSeeds(t, 1, func(t *testing.T, seed uint64) {
		atEveryCrash(t, seed, storetest.Kill, 60, func(p crashPoint) error {
			if err := p.recovers(storetest.Kill, false); err != nil {
				return err
			}
			return p.on(p.disk.CrashClone(nil)).recovers(storetest.PowerLoss, false)
		})
	})
}

// I-8.
func TestASecondPowerLossDuringTheStartKeepsAPrefixWithTheLastSync(t *testing.T) {
	forSeeds(t, 1, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 6))
		atEveryCrash(t, seed, storetest.PowerLoss, 40, func(p crashPoint) error {
			if rng.IntN(12) != 0 {
				return nil
			}
			second, before := new(crashes), p.on(p.disk)
			p.config.FS = crashtest.New(p.disk, seed, func(disk *vfs.Mem, at string) { second.add(before, disk, at) })
			if err := p.recovers(storetest.PowerLoss, false); err != nil {
				return err
			}
			for _, q := range second.take() {
				if err := q.recovers(storetest.PowerLoss, false); err != nil {
					return fmt.Errorf("then %s: %w", q.at, err)
				}
			}
			return nil
		})
	})
}
