package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	// filesAfterBackup is how many files are stored between the backup of the masters and its restore.
	filesAfterBackup = 8
	// backupAge is how old that backup is. Chunk disks record the masters' position only a few
	// times a second, so they cannot expose a younger one.
	backupAge = 2 * time.Second
)

// mastersCurrent reports a master that does not vote or lacks part of the log.
func (r *run) mastersCurrent() error {
	before, err := r.status()
	if err != nil {
		return fmt.Errorf("status: %w", err)
	}
	time.Sleep(200 * time.Millisecond)
	st, err := r.status()
	if err != nil {
		return fmt.Errorf("status: %w", err)
	}
	if len(st.Masters) != r.c.conf.Masters {
		return fmt.Errorf("there are %d of %d masters", len(st.Masters), r.c.conf.Masters)
	}
	for _, m := range st.Masters {
		if !m.Alive || m.Learner || m.Match < before.Committed {
			return fmt.Errorf("a master is not current at index %d: %+v", before.Committed, m)
		}
		if err := r.masterHealthy(m.Addr); err != nil {
			return fmt.Errorf("master %s: %w", m.Name, err)
		}
	}
	return nil
}

// masterHealthy asks a master whether it knows of damage.
func (r *run) masterHealthy(addr string) error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	var s wire.MasterState
	err := r.admin.rpc.Call(ctx, addr, &wire.GetMasterState{}, &s)
	if err == nil && (s.Member == 0 || !s.Current || s.Damaged) {
		err = fmt.Errorf("it is not healthy: %+v", s)
	}
	return err
}

// repairMaster waits until a damaged master has rebuilt itself, without an administrator. A master that
// was running is also restarted, because only a start reads its log and its identity files. Unnoticed damage would
// make the next fault a double failure.
func (r *run) repairMaster(m *Machine, wasRunning bool) error {
	if time.Sleep(noticeTime); exRestartAfterDamage.applies(wasRunning) {
		r.restartInTurn([]*Machine{m}, 0)
		time.Sleep(noticeTime)
	}
	if p := m.proc; p != nil && p.failed() {
		return fmt.Errorf("the whole node does not start: %w", p.err)
	}
	return eventually(repairTimeout, func() error { return errors.Join(r.mastersCurrent(), r.redundant()) })
}

func (c *Cluster) masters() []*Machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *Machine) bool { return !m.roles.master })
}

// backUpMasters returns an image of each machine's data disk.
func backUpMasters(ms []*Machine) (images []*vfs.Mem, err error) {
	for _, m := range ms {
		image, ierr := m.disks[0].Image()
		images, err = append(images, image), errors.Join(err, ierr)
	}
	return images, err
}

// restoreMasters kills every process and gives the masters the directories of the images.
// A nil image leaves a master without a directory.
func (r *run) restoreMasters(ms []*Machine, images []*vfs.Mem) (err error) {
	for _, m := range r.c.machines {
		m.kill()
	}
	for i, m := range ms {
		err = errors.Join(err, m.disks[0].restoreTree(m.masterDir(), images[i]))
	}
	return err
}

// withWrongMasters runs check while some masters have the directories of images. That is
// more than a single failure, so the cluster may refuse to serve. It must not destroy
// anything: the masters get their own directories back, and the remaining checks need all data.
func (r *run) withWrongMasters(ms []*Machine, images []*vfs.Mem, check func() error) error {
	exMastersPutBack.count()
	own, err := backUpMasters(ms)
	if err = errors.Join(err, r.restoreMasters(ms, images)); err != nil {
		return err
	}
	r.admin.pause(true)
	err = errors.Join(check(), r.restoreMasters(ms, own))
	r.admin.pause(false)
	startAll(r.c.machines)
	return err
}

// restoreAllMasters restores all masters from a backup that is older than the chunk disks.
// They must refuse to serve: a new file could show the bytes of a file that they have forgotten.
func (r *run) restoreAllMasters(f Fault) error {
	backup, err := backUpMasters(r.c.masters())
	if err = errors.Join(err, r.storeFiles(filesAfterBackup)); err != nil {
		return err
	}
	exOldMasterImages.count()
	time.Sleep(backupAge)
	return r.withWrongMasters(r.c.masters(), backup, func() (wrong error) {
		if err := startAndWait(r.c.machines, noticeTime); err != nil {
			return err
		}
		err := r.command(f.For, func(_ context.Context, _ *sdk.Client, v *sdk.Volume) error {
			for i := range filesAfterBackup {
				hole, err := readHole(v, fmt.Sprintf("after-restore%d", i))
				if err != nil {
					return err
				}
				if !bytes.Equal(hole, zeros[:len(hole)]) {
					wrong = fmt.Errorf("masters serve from a backup, and the hole of a new file holds the values %v", history.Values(hole))
				}
			}
			return nil
		})
		if r.c.trace.add("restored masters: %v", err); err == nil && wrong == nil {
			return errors.New("masters serve from a backup")
		}
		return wrong
	})
}

// readHole makes a file that begins with a hole, and returns what the hole reads as.
func readHole(v *sdk.Volume, name string) ([]byte, error) {
	f, err := v.Create(name)
	if err != nil {
		return nil, err
	}
	_, err = f.WriteAt([]byte("end"), history.BlockSize)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return nil, err
	}
	b, err := v.ReadFile(name)
	return b[:min(len(b), history.BlockSize)], err
}

// emptyMostMasters starts a majority of the masters with empty directories, before the others.
// They must not found a new cluster.
func (r *run) emptyMostMasters(f Fault) error {
	ms := r.c.masters()[:r.c.conf.Masters/2+1] // the first masters may have no chunk disks
	return r.withWrongMasters(ms, make([]*vfs.Mem, len(ms)), func() (wrong error) {
		if err := startAndWait(ms, f.For); err != nil {
			return err
		}
		// The position check at start-up (I-12) keeps a new cluster from serving. So look for the
		// identity file, which a master writes when it founds or joins a cluster.
		for _, m := range ms {
			if _, err := m.disks[0].mem.Stat(m.masterDir() + "/MASTER"); err == nil {
				return fmt.Errorf("the empty master of %s has founded a new cluster", m.name)
			}
		}
		r.restartInTurn(ms, time.Second)
		startAll(r.c.machines)
		time.Sleep(f.For)
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		k, err := r.admin.dial(ctx, "command")
		if err != nil {
			return nil // no master serves
		}
		defer disconnect(k)
		volumes, err := k.Admin().Volumes(ctx)
		if err == nil && !slices.ContainsFunc(volumes, func(v report.VolumeStatus) bool { return v.Name == volumeName }) {
			return errors.New("empty masters have founded a new cluster")
		}
		return nil
	})
}
