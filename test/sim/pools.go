package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Some directories store their files in a second pool, which has the other number of replicas. During the
// faults the administrator changes the assignments, and has the leader detach the pools that seem unused.
// The other workloads then check data in both pools.

const (
	withPools  = "directory-pools"
	secondPool = "second"
	// reassignments is the number of changes during the faults.
	reassignments = 8
)

// makeSecondPool creates the pool, and waits for its groups.
func (r *run) makeSecondPool() error {
	if !r.c.conf.has(withPools) {
		return nil
	}
	m := &wire.SetPool{Name: secondPool, Replicas: 2, Domain: ashlar.DomainNode}
	if r.c.conf.Replicas == 2 {
		m.Replicas = 3
	}
	if err := r.administer(m); err != nil {
		return fmt.Errorf("make the second pool: %w", err)
	}
	return eventually(setupTimeout, func() error {
		st, err := r.status()
		if err == nil && !slices.ContainsFunc(st.Groups, func(g wire.GroupStatus) bool { return g.Pool == secondPool }) {
			err = errors.New("the second pool has no placement groups")
		}
		return errors.Join(err, r.redundant())
	})
}

// choosePool notes a directory of the setup, and assigns the second pool to every third one.
func (r *run) choosePool(ctx context.Context, dir ashlar.Inode, name string) error {
	r.poolDirs = append(r.poolDirs, dir)
	if !r.c.conf.has(withPools) || newRand(r.c.conf.Seed, withPools+" "+name).IntN(3) > 0 {
		return nil
	}
	return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.AssignPool{Inode: dir, Pool: secondPool}, nil)
}

// startReassignments changes pools during the faults.
func (r *run) startReassignments() error {
	if !r.c.conf.has(withPools) {
		return nil
	}
	d := r.c.conf.dice(withPools)
	for range reassignments {
		at, m := d.at(), &wire.AssignPool{Inode: r.poolDirs[d.IntN(len(r.poolDirs))], Pool: d.oneOf(secondPool, secondPool, "default", "")}
		if d.IntN(4) == 0 {
			m.Inode = r.c.volume.Root
		}
		release := &wire.ReleasePool{Name: d.oneOf(secondPool, "default")}
		r.ends.Go(func() {
			time.Sleep(at)
			r.c.trace.add("assign %+v: %v, release %s: %v", *m, r.administer(m), release.Name, r.administer(release))
		})
	}
	return nil
}

// alternatePool gives the volume's only directory the other pool, so that its files and snapshots are in both.
func (r *rolledVolume) alternatePool() error {
	if !r.c.conf.has(withPools) || r.rng.IntN(2) == 0 {
		return nil
	}
	return r.v.AssignPool(rollbackTop, []string{"default", secondPool}[r.rng.IntN(2)])
}

// checkPools verifies that each file of the volume is in one pool, and that the leader does not release that pool.
func (r *run) checkPools() error {
	if !r.c.conf.has(withPools) {
		return nil
	}
	st, err := r.status()
	if err != nil {
		return err
	}
	poolOf := map[ashlar.PGID]string{}
	for _, g := range st.Groups {
		poolOf[ashlar.PGID(g.ID)] = g.Pool
	}
	used := map[string]bool{}
	err = r.eachItem(func(ctx context.Context, w *worker, it *item) error {
		ref, _, err := w.locate(ctx, it)
		if err != nil {
			return fmt.Errorf("look up %s: %w", it.name, err)
		}
		groups := ref.Layout.AllGroups()
		for _, g := range groups {
			if used[poolOf[g]] = true; poolOf[g] != poolOf[groups[0]] {
				return fmt.Errorf("%s has the groups %v, which are in different pools", it.name, groups)
			}
		}
		return nil
	})
	for _, pool := range sortedKeys(used) {
		_ = r.administer(&wire.ReleasePool{Name: pool}) // the deletion shows whether it has released too much
		if refusal := r.administer(&wire.DeletePool{Name: pool}); !errors.Is(refusal, ashlar.Busy) {
			err = errors.Join(err, fmt.Errorf("pool %s has files, but its deletion returns %v", pool, refusal))
		}
	}
	return err
}

// weakestDomain returns the largest kind of failure domain whose loss all pools survive.
func weakestDomain(st *wire.Status) string {
	weakest := ashlar.DomainRack
	for _, p := range st.Pools {
		if d, ok := ashlar.ParseDomain(p.Domain); ok {
			weakest = min(weakest, d)
		}
	}
	return weakest.String()
}
