package master

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/rights"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Pauses before a master whose disk failed it begins anew.
const (
	againMin = time.Second
	againMax = time.Minute
	// donorAgain bounds the pause of a master that waits for another to rebuild it from.
	donorAgain = 4 * time.Second
)

// unreadableStarts is how many starts in a row must fail at a read, on a disk
// that accepts writes, for the files to count as damaged.
const unreadableStarts = 3

// Role is what a node does as a master for as long as its process lives. A master that
// could not store something is over: what it has in memory, and what the kernel still
// shows of its files, may be more than its disk has. So another one begins with what the
// disk gives, after a pause that grows from one to the next, while the rest of the node
// keeps running. A master whose files are damaged is rebuilt from another master first.
type Role struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	now    atomic.Pointer[masterRun]
	// startMu orders Activate and Stop. active is false while the role is on standby.
	startMu  sync.Mutex
	active   atomic.Bool
	restarts chan restartRequest // served by keep
	restore  restoreState
	forcing  atomic.Pointer[leader.Job] // the forced quorum that is running, or nil
	// receiver takes the checkpoint of a rebuild; nil at other times.
	receiver atomic.Pointer[receiver]
	// repairFailure is the last error of a rebuild that was logged. Only keep uses it.
	repairFailure string
}

// masterRun is one master of a Role, or the time between two.
type masterRun struct {
	master   *Master // nil between two
	handlers handlers
	why      error         // there is none
	over     chan struct{} // closed when the next run has begun
	// member and history are those of the master that has failed, if this run follows a failure.
	member  ashlar.MemberID
	history ashlar.History
}

// restartRequest asks keep to stop the master of a run, change its files, and start a new one.
type restartRequest struct {
	run    *masterRun // nil for any
	change func() error
	done   chan error
}

// Start starts the role and registers its handlers on the server, which is not serving
// yet. Joining the group goes on behind it. A disk that fails or is full is no error: the
// master begins when it works. Neither are damaged files.
func Start(cfg Config) (*Role, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	first := begin(cfg)
	if first.master == nil && !vfs.OfDisk(first.why) && !needsRepair(first.why) {
		return nil, first.why
	}
	r := newRole(cfg)
	r.run(first)
	return r, nil
}

func newRole(cfg Config) *Role {
	r := &Role{cfg: cfg, restarts: make(chan restartRequest)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.handle()
	return r
}

// run makes the role active, with its first run.
func (r *Role) run(first *masterRun) {
	r.take(first)
	r.active.Store(true)
	r.wg.Go(r.keep)
	r.wg.Go(r.watchPeers)
}

// begin begins a run, with a master if the disk lets it.
func begin(cfg Config) *masterRun {
	t := &masterRun{handlers: handlers{}, over: make(chan struct{})}
	if t.why = tryDisk(cfg.FS, cfg.Dir); t.why == nil {
		t.master, t.why = newMaster(cfg, t.handlers)
	}
	return t
}

// tryDisk writes a little and removes it. The store's engine ends the process when it can
// not write its manifest (Config.Fatal), so it is not opened on a disk that does not work.
func tryDisk(fsys vfs.FS, dir string) error {
	if err := vfs.MakeDir(fsys, dir); err != nil {
		return err
	}
	name := path.Join(dir, "try.tmp")
	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, 4096), 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), fsys.Remove(name))
}

// take makes t the present run.
func (r *Role) take(t *masterRun) {
	old := r.now.Swap(t)
	if old != nil {
		defer close(old.over)
	}
	if errors.Is(t.why, errRestarting) || errors.Is(t.why, errRemoved) {
		return
	}
	if p := r.cfg.stoppedProblem(t.why); p == nil && t.why != nil {
		r.cfg.Logger.Error("cannot run the master role on this node; retrying", "dir", r.cfg.Dir, "err", t.why)
	} else if p != nil && (old == nil || old.why == nil || old.why.Error() != t.why.Error()) {
		r.cfg.Logger.Error(p.What, "dir", r.cfg.Dir, "next", p.Next)
	}
}

// keep starts a new master after the running master has failed. It also serves restarts.
func (r *Role) keep() {
	unreadable := 0
	for pause := againMin; r.ctx.Err() == nil; pause = min(2*pause, againMax) {
		if m := r.now.Load().master; m != nil {
			began := r.cfg.Clock.Now()
			if !r.await(m.failed) {
				pause = againMin / 2
				continue
			}
			r.closeFailed(m)
			if r.cfg.Clock.Now().Sub(began) > againMax {
				pause = againMin
			}
			unreadable = -1
		}
		cause := r.now.Load().why
		if behind := new(behindError); errors.As(cause, &behind) {
			r.await(nil) // another start would serve the same metadata
			continue
		}
		if errors.Is(cause, errRemoved) {
			if err := r.cfg.setAside(cause.Error()); err == nil {
				r.take(begin(r.cfg))
				continue
			}
		}
		if unreadable++; !isReadError(cause) {
			unreadable = 0
		} else if unreadable >= unreadableStarts {
			cause = fmt.Errorf("%w: %w", consensus.ErrLogLost, cause)
		}
		wait := pause
		if needsRepair(cause) {
			switch err := r.repair(cause); {
			case err == nil:
				wait = min(pause-againMin, againMin) // at once, unless it keeps failing
			case errors.Is(err, errNoDonor):
				pause = min(pause, donorAgain)
				wait = pause
			}
		}
		t := timeout(r.cfg.Clock, wait)
		if r.await(t.c) {
			r.take(begin(r.cfg))
		}
		t.stop()
	}
}

// await waits for an event. It returns false if the role has ended, or a restart has begun another run.
func (r *Role) await(event <-chan struct{}) bool {
	for {
		select {
		case <-event:
			return r.ctx.Err() == nil
		case <-r.ctx.Done():
			return false
		case q := <-r.restarts:
			t := r.now.Load()
			if q.run != nil && q.run != t {
				q.done <- errRestarting
				continue
			}
			r.take(&masterRun{why: errRestarting, over: make(chan struct{})})
			var err error
			if t.master != nil {
				err = t.master.Kill()
			}
			if err == nil {
				err = q.change()
			}
			r.take(begin(r.cfg))
			q.done <- err
			return false
		}
	}
}

// errRestarting is the state of a master whose files are being replaced.
var errRestarting = ashlar.E("", ashlar.NotReady, "", errors.New("the master is restarting"))

// whileStopped stops the master if one runs, calls change, and starts a new master.
func (r *Role) whileStopped(ctx context.Context, change func() error) error {
	return r.restart(ctx, nil, change)
}

// restart is whileStopped for a decision that was made during run t. It fails if that run is over.
func (r *Role) restart(ctx context.Context, t *masterRun, change func() error) error {
	q := restartRequest{t, change, make(chan error, 1)}
	select {
	case r.restarts <- q:
		return <-q.done
	case <-ctx.Done():
		return ctx.Err()
	case <-r.ctx.Done():
		return consensus.ErrStopped
	}
}

// repair rebuilds the master and reports the result.
func (r *Role) repair(cause error) error {
	err := r.rebuild(cause)
	switch {
	case err == nil:
		r.cfg.Logger.Warn("this master's metadata was unusable and was rebuilt from another master", "dir", r.cfg.Dir, "cause", cause)
		r.cfg.recovery.recordRepair(cause, r.cfg.Clock.Now())
		r.repairFailure = ""
	case r.ctx.Err() == nil && err.Error() != r.repairFailure:
		r.repairFailure = err.Error()
		r.cfg.Logger.Error("cannot rebuild this master from another master yet; its files are left unchanged", "dir", r.cfg.Dir, "err", err)
	}
	return err
}

// Scrub verifies the whole store now. Damage is returned, and then repaired in the background.
func (r *Role) Scrub() error {
	t := r.now.Load()
	if t.master == nil || !t.master.track() {
		return ashlar.E("scrub metadata store", ashlar.NotReady, r.cfg.Dir, t.why)
	}
	defer t.master.wg.Done()
	return t.master.scrub()
}

// closeFailed ends the run of a master that has failed, and closes its files.
func (r *Role) closeFailed(m *Master) {
	why := m.err
	if damage := r.cfg.recovery.damage(); damage != nil && errors.Is(why, ashlar.Corrupt) && !needsRepair(why) {
		why = damage // applying an entry has read it
	}
	r.take(&masterRun{why: why, over: make(chan struct{}), member: ashlar.MemberID(m.id.Load()), history: m.storedHistory()})
	if err := m.Kill(); err != nil {
		r.cfg.Logger.Warn("cannot close the master's files after a failure of its disk", "err", err)
	}
}

func isReadError(err error) bool {
	var e *fs.PathError
	return errors.As(err, &e) && e.Op == "read" && vfs.OfDisk(e)
}

// Member returns which member of the group this node is and how often that was
// started, zeros while it is none.
func (r *Role) Member() (id ashlar.MemberID, incarnation uint64) {
	if m := r.now.Load().master; m != nil {
		return m.Member()
	}
	return 0, 0
}

// Leads tells whether this node leads and serves.
func (r *Role) Leads() bool {
	m := r.now.Load().master
	return m != nil && m.Leads()
}

// Stop hands leadership on if it can before ctx ends, and ends the role.
func (r *Role) Stop(ctx context.Context) error {
	r.startMu.Lock()
	r.cancel()
	r.startMu.Unlock()
	r.wg.Wait()
	if m := r.now.Load().master; m != nil {
		return m.Stop(ctx)
	}
	return nil
}

// handlers are what a master answers requests with, by their kind.
type handlers map[wire.Kind]handler

type handler struct {
	usual rpc.Handler
	quick rpc.Quick
}

// registry is where a master says what it answers: an rpc.Server, or handlers.
type registry interface {
	Handle(wire.Kind, rpc.Handler)
	HandleQuick(wire.Kind, rpc.Quick)
}

func (h handlers) Handle(k wire.Kind, f rpc.Handler) { h[k] = handler{f, h[k].quick} }

func (h handlers) HandleQuick(k wire.Kind, q rpc.Quick) { h[k] = handler{h[k].usual, q} }

// handle has the server ask the master that there is.
func (r *Role) handle() {
	r.cfg.Server.Handle((&wire.GetMembership{}).Kind(), r.whenActive(r.getMembership))
	r.cfg.Server.Handle((&wire.RestoreMetadata{}).Kind(), r.whenActive(r.restoreMetadata))
	r.cfg.Server.Handle((&wire.ForceQuorum{}).Kind(), r.whenActive(r.forceQuorum))
	r.cfg.Server.Handle((&wire.GetForceState{}).Kind(), r.whenActive(r.getForceState))
	r.cfg.Server.HandleDeathNotices(func(notice *wire.DeathNotice) {
		if m := r.now.Load().master; m != nil {
			m.liveness.verify(notice)
		}
	})
	known := handlers{}
	(&Master{}).handle(known)
	for k, h := range known {
		r.cfg.Server.Handle(k, r.whenActive(func(ctx context.Context, q *rpc.Request) (wire.Message, error) {
			if w, ok := q.Msg.(*wire.AnnounceProcess); ok && nodeOnly(q) == nil {
				r.cfg.recovery.addContact(w.Addr, w.Member != 0)
			}
			t := r.now.Load()
			if t.master == nil {
				return r.serveStopped(ctx, q, t)
			}
			return t.handlers[k].usual(ctx, q)
		}))
		if rights.Open(k) {
			r.cfg.Server.Allow(k, nil) // leaderCore.permit looks at the rest
		}
		if h.quick == nil {
			continue
		}
		r.cfg.Server.HandleQuick(k, func(q *rpc.Request, alone bool) (wire.Message, error, rpc.Outcome) {
			if t := r.now.Load(); t.master != nil {
				return t.handlers[k].quick(q, alone)
			}
			return nil, nil, rpc.Declined
		})
	}
}

// serveStopped serves a request while there is no master.
func (r *Role) serveStopped(ctx context.Context, q *rpc.Request, t *masterRun) (wire.Message, error) {
	switch q.Msg.(type) {
	case *wire.GetMasterState:
		out := &wire.MasterState{Damaged: needsRepair(t.why)}
		if p := r.cfg.stoppedProblem(t.why); p != nil {
			out.Problems = append(out.Problems, *p)
		}
		return out, nil
	case *wire.SnapshotBegin, *wire.SnapshotData, *wire.SnapshotEnd:
		if in := r.receiver.Load(); in != nil {
			return in.receive(ctx, q)
		}
	}
	return nil, r.absent(ctx, q, t)
}

// absent is the answer while there is no master: another may lead. Who looks for the
// leader is told why there is none here, but not before it has waited as long as it
// wanted to.
func (r *Role) absent(ctx context.Context, q *rpc.Request, t *masterRun) error {
	find, ok := q.Msg.(*wire.FindLeader)
	if !ok {
		return &rpc.NotLeaderError{}
	}
	held := timeout(r.cfg.Clock, min(time.Duration(find.HoldMs)*time.Millisecond, findHoldMax))
	defer held.stop()
	select {
	case <-t.over:
	case <-held.c:
	case <-ctx.Done():
	case <-r.ctx.Done():
	}
	return ashlar.E("serve as master", ashlar.NotReady, r.cfg.Dir, t.why)
}
