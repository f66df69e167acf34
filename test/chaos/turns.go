package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// A disk that fails may lose what only the page cache had, which is a failure that
// others make good: so with -disks faults come in turn, each when everything is redundant.
// At and For of a schedule are the least.

// drawDisks makes the faults of a seed: each once. Six seeds, the first of which six
// divides, have each on every file system, under chunks and under masters.
func drawDisks(seed uint64) (out Schedule) {
	places := uint64(nodes * len(roles))
	same := rand.New(rand.NewPCG(seed/places, 2)) // for all of the six
	rng := rand.New(rand.NewPCG(seed, 3))
	for _, what := range slices.Sorted(maps.Keys(diskTroubles)) {
		place := int((same.Uint64N(places) + seed) % places)
		f := Fault{Kind: "device", Args: []string{fmt.Sprintf("n%d", 1+place%nodes), roles[place/nodes], what}}
		f.For = time.Duration(100+rng.IntN(900)) * time.Millisecond
		if what == "hangs" && rng.IntN(4) == 0 {
			f.For = 13 * time.Second // it is given up before that
		}
		out = append(out, f)
	}
	rng.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// disturbInTurn carries out the schedule of a cluster whose disks fail.
func (r *round) disturbInTurn(ctx context.Context) error {
	began := time.Now()
	for _, f := range r.schedule {
		if err := r.c.whole(ctx, repairTimeout); err != nil {
			return fmt.Errorf("redundancy is not back before %v: %w", f, err)
		}
		harness.Elapse(ctx, time.Until(began.Add(f.At)))
		if err := ctx.Err(); err != nil {
			return err
		}
		f.At, f.Args = time.Since(began).Round(time.Millisecond), slices.Clone(f.Args)
		from := now()
		e, err := r.begin(ctx, &f)
		r.note(f, err)
		if e == nil {
			continue
		}
		e.from = from
		harness.Elapse(ctx, f.For)
		if err := errors.Join(ctx.Err(), r.untilMet(ctx, e)); err != nil {
			return errors.Join(err, e.end())
		}
		r.end(f, e)
		r.watchNodes()
	}
	return r.c.whole(ctx, repairTimeout)
}

// metTimeout is how much longer a fault lasts that has met nothing yet.
const metTimeout = 10 * time.Second

func (r *round) untilMet(ctx context.Context, e *effect) error {
	if e.met == nil {
		return nil
	}
	var failed error
	_ = harness.Poll(ctx, metTimeout, func() error { // then it met nothing
		met, err := e.met()
		if failed = err; met || err != nil {
			return nil
		}
		return errors.New("not yet")
	})
	return failed
}

// darken takes the power of all disks away at once, when nobody works any more and
// everything was synced: all that was acknowledged is there afterwards.
func (r *round) darken(ctx context.Context) error {
	r.say("syncing, and the power of all disks is lost")
	if err := r.syncAll(ctx); err != nil {
		return err
	}
	back, err := r.cutPower(roles, r.c.nodes...)
	if err != nil {
		return err
	}
	return back()
}

// syncAll syncs every file that blocks are in, and the names that the mount has changed.
func (r *round) syncAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	for i := range r.work.Refs {
		ref := &r.work.Refs[i]
		if err := r.c.admin.store.Sync(ctx, ref, offset(ref, blocksEach)); err != nil {
			return fmt.Errorf("sync %s: %w", ref.Hint, err)
		}
	}
	apps := filepath.Join(r.c.mount.dir, r.work.Dir, mountName)
	for i := range appFiles {
		if err := syncFile(filepath.Join(apps, appFile(i))); err != nil {
			return err
		}
	}
	return syncFile(filepath.Join(apps, namesDir))
}

func syncFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
