package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// withLoss ends a run with the loss of the last up-to-date replicas of a second pool. For the
// default pool that is a failure which it survives, so all other checks must still hold.
const withLoss = "lost-groups"

const (
	fragile      = "fragile" // the pool and its volume
	fragileFiles = 12
)

// loseGroups destroys a disk, accepts the loss while the leader changes, and checks that every file
// is either intact or in the list. A file in an older replica must have its first or its last contents.
func (r *run) loseGroups() error {
	if !r.c.conf.has(withLoss) {
		return nil
	}
	exIdleClusterOnly.count()
	replicas := 1 + newRand(r.c.conf.Seed, withLoss+" values").IntN(2)
	if err := errors.Join(r.awaitRedundancy(withLoss), r.awaitMerges(), r.makeFragile(replicas)); err != nil {
		return err
	}
	if err := r.writeFragile(); err != nil {
		return err
	}
	disks, err := r.disksOfFragileFile()
	if err != nil {
		return err
	}
	victim := r.c.byName[disks[0].Node]
	if len(disks) > 1 { // one replica misses the changes
		r.terminate(r.c.byName[disks[1].Node])
	}
	want, err := r.changeFragile()
	if err != nil {
		return err
	}
	victim.kill()
	d := victim.disks[slices.IndexFunc(victim.disks, func(d *Disk) bool { return d.path == disks[0].Path })]
	d.damaged = true
	if err := victim.replaceDisk(d); err != nil {
		return err
	}
	startAll(r.c.machines)
	time.Sleep(operatorDelay)
	loss, err := r.acceptLoss(ashlar.DiskID(disks[0].ID))
	if err == nil {
		r.lastServerFault = time.Now()
		err = r.awaitRedundancy("the check of the lost files")
	}
	if err == nil {
		err = r.checkFragile(loss, want)
	}
	if err != nil {
		return fmt.Errorf("after the loss of a disk of %s: %w", victim.name, err)
	}
	return r.awaitMerges()
}

func (r *run) makeFragile(replicas int) error {
	if err := r.administer(&wire.SetPool{Name: fragile, Replicas: uint8(replicas), RepairAfter: uint64(time.Hour.Milliseconds())}); err != nil {
		return err
	}
	time.Sleep(noticeTime) // for its groups
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.SetVolume{Name: fragile, Pool: fragile, Mode: 0o777}, &wire.VolumeReply{})
}

// withAdministrator calls f with a new session of the administrator.
func (r *run) withAdministrator(f func(context.Context, *sdk.Client) error) error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
	defer cancel()
	c, err := sdk.DialConfig(ctx, r.c.session("administrator", r.admin.name, r.admin.clock))
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, c), c.Close(ctx))
}

// eachFragile calls f for each file of the volume.
func (r *run) eachFragile(f func(v *sdk.Volume, name string) error) error {
	return r.withAdministrator(func(ctx context.Context, c *sdk.Client) error {
		v, err := c.Volume(ctx, fragile)
		for i := 0; err == nil && i < fragileFiles; i++ {
			err = f(v, fmt.Sprint("file", i))
		}
		return err
	})
}

// writeFragile gives every file its first contents.
func (r *run) writeFragile() error {
	return r.eachFragile(func(v *sdk.Volume, name string) error { return overwrite(v, name, blockOf(1)) })
}

// overwrite writes a file in place, so that it stays in its group.
func overwrite(v *sdk.Volume, name string, content []byte) error {
	f, err := v.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}

// changeFragile overwrites and snapshots the files at random, and deletes some files and snapshots. It
// returns the contents by name.
func (r *run) changeFragile() (map[string][]byte, error) {
	rng, want := newRand(r.c.conf.Seed, withLoss+" changes"), map[string][]byte{}
	err := r.eachFragile(func(v *sdk.Volume, name string) (err error) {
		names := []string{name}
		want[name] = blockOf(1)
		for step := 0; step < 4 && err == nil; step++ {
			switch i := rng.IntN(len(names)); rng.IntN(4) {
			case 0:
				want[names[i]] = blockOf(2)
				err = overwrite(v, names[i], blockOf(2))
			case 1, 2:
				clone := fmt.Sprint(name, ".", step)
				want[clone], names = want[names[i]], append(names, clone)
				err = v.Clone(names[i], clone)
			case 3:
				if len(names) > 1 {
					err = v.Remove(names[i])
					delete(want, names[i])
					names = slices.Delete(names, i, i+1)
				}
			}
		}
		return err
	})
	time.Sleep(time.Duration(rng.Int64N(int64(noticeTime)))) // some merges finish
	return want, err
}

// disksOfFragileFile returns the disks that store one of the files.
func (r *run) disksOfFragileFile() (disks []wire.DiskStatus, err error) {
	var group uint32
	err = r.eachFragile(func(v *sdk.Volume, name string) error {
		info, err := v.Info(name)
		if err == nil {
			group = uint32(info.Layout.AllGroups()[0])
		}
		return err
	})
	st, serr := r.status()
	if err = errors.Join(err, serr); err != nil {
		return nil, err
	}
	g := st.Groups[slices.IndexFunc(st.Groups, func(g wire.GroupStatus) bool { return g.ID == group })]
	for _, d := range st.Disks {
		if slices.ContainsFunc(g.Members, func(m wire.MemberStatus) bool { return m.Disk == d.ID }) {
			disks = append(disks, d)
		}
	}
	return disks, nil
}

// acceptLoss does what "ashlar lost accept --use-older" does for a disk. The leader is
// restarted once on the way.
func (r *run) acceptLoss(disk ashlar.DiskID) (loss *report.Loss, err error) {
	restart := true
	progress := func(_, _ uint64) {
		if l := r.c.Leader(); restart && l != nil {
			restart = false
			r.terminate(l)
			l.start()
		}
	}
	err = eventually(repairTimeout, func() error {
		return r.withAdministrator(func(ctx context.Context, c *sdk.Client) error {
			plan, err := c.Admin().PlanLoss(ctx, []ashlar.DiskID{disk})
			if err != nil {
				return err
			}
			if len(plan.Groups) == 0 {
				return c.Admin().RemoveDisk(ctx, disk, true)
			}
			loss, err = c.Admin().AcceptLoss(ctx, plan, progress)
			return err
		})
	})
	return loss, err
}

// checkFragile reads, restores and deletes every file. loss is nil if no group was lost.
func (r *run) checkFragile(loss *report.Loss, contents map[string][]byte) error {
	listed := map[string]report.AffectedFile{}
	if loss != nil {
		err := r.withAdministrator(func(ctx context.Context, c *sdk.Client) error {
			return c.Admin().LostFiles(ctx, loss, func(f report.AffectedFile) bool {
				listed[string(f.Path)] = f
				return true
			}, nil)
		})
		if err != nil {
			return err
		}
		r.c.trace.add("loss of %d groups, %d with an older replica, and %d files", len(loss.Groups), loss.OlderReplicas(), loss.Files)
	}
	partial := loss != nil && slices.ContainsFunc(loss.Groups, func(g report.LostGroup) bool { return g.Partial })
	check := func(v *sdk.Volume, name string, want []byte) error {
		got, err := v.ReadFile(name)
		f := listed[fragile+":/"+name]
		exAcceptedLoss.applies(f.Lost+f.Outdated > 0)
		switch {
		case f.Lost > 0 && err == nil:
			return fmt.Errorf("%s was given up, but a read returns %d bytes", name, len(got))
		case f.Lost == 0 && err != nil:
			return fmt.Errorf("%s was not given up: %w", name, err)
		case f.Lost+f.Outdated == 0 && !bytes.Equal(got, want):
			return fmt.Errorf("%s is not in the list, but has other contents", name)
		case f.Outdated > 0 && !bytes.Equal(got, want) && !bytes.Equal(got, blockOf(1)) && !exPartialReplicaContent.applies(partial):
			return fmt.Errorf("%s has neither its first nor its last contents", name)
		}
		if err := v.WriteFile(name, want, 0o666); err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		if got, err := v.ReadFile(name); err != nil || !bytes.Equal(got, want) {
			return errors.Join(fmt.Errorf("%s is not restored", name), err)
		}
		return v.Remove(name)
	}
	return r.withAdministrator(func(ctx context.Context, c *sdk.Client) error {
		v, err := c.Volume(ctx, fragile)
		for _, name := range slices.Sorted(maps.Keys(contents)) {
			if err == nil {
				err = check(v, name, contents[name])
			}
		}
		return err
	})
}
