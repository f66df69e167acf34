package sim

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// Times of a run, virtual.
const (
	setupTimeout  = 30 * time.Second
	faultsFor     = 20 * time.Second
	repairTimeout = 3 * time.Minute
	readTimeout   = 20 * time.Second
	noticeTime    = 5 * time.Second  // in which the end of a process is surely known
	checkTimeout  = 30 * time.Second // real, for each part of the history
)

// errorsShown is how many wrong answers a failed run lists.
const errorsShown = 5

// Result is what a run came to.
type Result struct {
	Hash     uint64
	Events   int
	Answered int   // operations with an answer
	Ops      int   // operations
	Locks    int   // grants
	Replicas int   // blocks that were read from one replica alone
	Afresh   int   // reads of names answered by a leader new to the client
	Paths    Paths // what came to pass with gateways
	NFS      Recoveries
	S3       S3Counts
	Lost     int           // failure domains that were destroyed
	Took     time.Duration // virtual
	Repaired time.Duration // virtual, from the last fault to full redundancy

	Damaged, Destroyed   int // blocks or whole chunks
	Snapshots, Rollbacks int // of volumes, that were checked
	Stripes              int // that chunks referenced after the faults
}

// run is one run under way.
type run struct {
	c        *Cluster
	schedule Schedule
	rec      *history.Recorder
	clients  []*client
	admin    *client

	initiators []*initiator
	mounters   []*mounter
	withdrawal withdrawal

	poolDirs   []ashlar.Inode  // whose pools change during the faults
	replaced   []ashlar.DiskID // broken disks that the administrator has removed
	reappeared []ashlar.DiskID // disks that had been removed, and that restored metadata has again

	mu   sync.Mutex // guards the machines while faults begin and end
	ends sync.WaitGroup

	serverFaults    int       // faults of masters and chunkservers that are not over
	lastServerFault time.Time // when one was last over
	injected        bool      // all faults but the final ones have begun
	idle            bool      // the clients have finished
}

// Run runs a configuration under a schedule, in a bubble of synctest, and
// returns what is wrong with it. Histories that are wrong are explained below
// dir.
func Run(conf Config, schedule Schedule, dir string) (*Result, error) {
	r := &run{c: newCluster(conf), schedule: schedule, rec: history.NewRecorder(nil)}
	res := &Result{}
	err := conf.Limits.Set()
	for _, step := range []func() error{
		r.setup, r.prepareWithdrawal, r.startSilence, r.startScrub, r.startBackups, r.startTiers, r.startReassignments, r.disturb, func() error { return r.settle(res) },
		r.endWithdrawal, r.checkWithdrawal, r.checkRecovery, r.awaitLateWrites, r.endNames, r.endFiles, func() error { return r.endMounts(&res.NFS) },
		r.readDisk, r.readPublished, r.endAddresses, r.closeClients, r.finalFaults, r.endS3, r.endQuotaMoves, r.endOwnerQuotas, r.endTrash, r.endScrub,
		r.endVolumeSnapshots, r.loseGroups, r.readAll, r.checkPools, r.restoreBackup, r.checkWithdrawal, r.deleteVolumeSnapshots, r.salvageFiles, r.endTiers, r.flushMasters,
		r.stopAndCheckReplicas, r.checkSnapshotLeftovers, r.checkOwnerCounters,
	} {
		if err == nil {
			err = step()
		}
	}
	res.Locks, res.Replicas = int(r.c.lockUses.Load()), r.c.replicaReads
	res.Lost, res.Snapshots, res.Rollbacks = r.c.disasters, r.c.snapshots.judged, r.c.snapshots.rollbacks
	res.Damaged, res.Destroyed = r.c.survival.Counts()
	res.Stripes = r.c.stripes
	res.Hash, res.Events = r.c.trace.Sum()
	res.Took, res.Afresh = r.c.trace.Now(), int(r.c.afresh.Load())
	res.Paths, res.S3 = r.c.takeovers.sum(), r.recordGivenUp()
	ops, rerr := r.rec.Ops()
	for i := range ops {
		if res.Ops++; !ops[i].Unknown() {
			res.Answered++
		}
	}
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	ops = r.c.boundBuffered(r.c.withoutUnconfirmedReads(ops))
	for i := range r.c.torn {
		x := &r.c.torn[i]
		outage := func(o history.Op) bool { return o.Kind == history.PowerLoss && strings.HasPrefix(x.key, o.Key) }
		allDark := func(f Fault) bool { return f.Kind == dark || f.Kind == darkAfter }
		mayTear := slices.ContainsFunc(ops, outage) || slices.ContainsFunc(schedule, allDark) || r.c.survival.SoleCopyTorn(x.block)
		if terr := x.judge(ops, mayTear); terr != nil && !exAmbiguousBlock.applies(r.c.survival.AnyAmbiguous()) {
			r.c.errs = append(r.c.errs, terr)
		}
	}
	err = errors.Join(err, errors.Join(r.c.errs[:min(len(r.c.errs), errorsShown)]...), rerr, history.Check(ops, checkTimeout, dir))
	if err != nil && len(r.c.damages) > 0 {
		err = fmt.Errorf("%w\ndamage %s", err, strings.Join(r.c.damages, "\ndamage "))
	}
	return res, err
}

// eventually polls until ok is nil, within a time, and returns what it said
// last.
func eventually(within time.Duration, ok func() error) error {
	for end := time.Now().Add(within); ; {
		err := ok()
		if err == nil || time.Now().After(end) {
			return err
		}
		<-time.After(100 * time.Millisecond)
	}
}

// settle waits until the cluster has mended itself.
func (r *run) settle(res *Result) error {
	began := time.Now()
	if err := eventually(repairTimeout, r.redundant); err != nil {
		return fmt.Errorf("%v after the last fault: %w", repairTimeout, err)
	}
	res.Repaired = time.Since(began)
	return eventually(repairTimeout, r.locked)
}

// failed tells whether the process did not start, or stopped being a master.
func (p *process) failed() bool {
	select {
	case <-p.ready:
		return p.err != nil
	default:
		return false
	}
}

// status asks for the cluster's state.
func (r *run) status() (*wire.Status, error) {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var rep wire.StatusReply
	if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetStatusPage{Limit: wire.StatusPageMax}, &rep); err != nil {
		return nil, err
	}
	return rep.Get()
}

// administer sends the masters a change as the administrator.
func (r *run) administer(m wire.Message) error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, nil)
}

// awaitMerges waits until all layers are merged and deleted. Small tables limit the rate of
// deletions, so it gives up only if the backlog stops shrinking.
func (r *run) awaitMerges() error {
	for backlog := uint64(math.MaxUint64); backlog > 0; {
		err := eventually(repairTimeout, func() error {
			st, err := r.status()
			if err != nil {
				return err
			}
			left := st.Merging + st.Deleting
			if left >= backlog {
				return fmt.Errorf("%d layers are not merged and %d are not deleted", st.Merging, st.Deleting)
			}
			backlog = left
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// redundant says what is missing from full redundancy.
func (r *run) redundant() error {
	st, err := r.status()
	if err != nil {
		return fmt.Errorf("status: %w", err)
	}
	alive := 0
	for _, n := range st.Nodes {
		if n.Alive {
			alive++
		}
	}
	switch {
	case alive < r.c.conf.Chunkservers:
		return fmt.Errorf("%d of %d chunkservers serve", alive, r.c.conf.Chunkservers)
	case len(st.Groups) == 0:
		return errors.New("no placement groups")
	case !st.Redundant:
		return fmt.Errorf("not redundant, %s: %v", st.Health, st.Problems)
	}
	r.c.noteRedundancy(st)
	return nil
}

// endNames has every client make its last change of names.
func (r *run) endNames() error {
	for _, k := range r.clients {
		if err := k.endNames(); err != nil {
			return err
		}
	}
	return nil
}

// readAll reads everything once more, scrubs, and reads it again.
func (r *run) readAll() error {
	if err := errors.Join(r.awaitRedundancy("the last reads"), r.awaitMerges()); err != nil {
		return err
	}
	defer setNode(setNode(r.admin.node))
	w := &worker{client: r.admin, rng: r.admin.rng}
	names := w.newNames(w.conn)
	for pass := range 2 {
		if err := r.readItems(); err != nil {
			return fmt.Errorf("at the end: %w", err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		err := names.ReadAll(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("read of names at the end: %w", err)
		}
		check := r.scrub
		if pass == 0 && r.c.survival.AnyDamaged() {
			check = r.repairByScrub
		}
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// closeClients unmounts and ends the sessions of all clients but the administrator.
func (r *run) closeClients() (err error) {
	for _, k := range r.clients {
		if cerr := k.close(); cerr != nil {
			err = errors.Join(err, fmt.Errorf("close %s: %w", k.name, cerr))
		}
	}
	r.idle = true
	return err
}

// stopAndCheckReplicas stops the cluster cleanly and then reads each replica alone.
func (r *run) stopAndCheckReplicas() error {
	blocks, err := r.placeBlocks()
	st, serr := r.status()
	if err = errors.Join(err, serr, r.noHealthyDiskDrained(), r.stopGateways(), r.admin.close()); err != nil {
		return err
	}
	for _, m := range r.c.machines {
		err = errors.Join(err, m.stop())
	}
	if err != nil {
		return err
	}
	return r.checkReplicas(st, blocks)
}

func (r *run) clientNamed(name string) *client {
	for _, k := range r.clients {
		if k.name == name {
			return k
		}
	}
	for _, i := range r.initiators {
		if i.name == name {
			return i.client
		}
	}
	return nil
}
