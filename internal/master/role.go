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
	"github.com/ashlarfs/ashlar/internal/master/rights"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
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
	now    atomic.Pointer[turn]
	// receiver takes the checkpoint of a rebuild; nil at other times.
	receiver atomic.Pointer[receiver]
	// repairFailure is the last error of a rebuild that was logged. Only keep uses it.
	repairFailure string
}

// turn is one master of a Role, or the time between two.
type turn struct {
	master   *Master // nil between two
	handlers handlers
	why      error         // there is none
	over     chan struct{} // closed when the next turn has begun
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
	r := &Role{cfg: cfg}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.take(first)
	r.handle()
	r.wg.Go(r.keep)
	return r, nil
}

// begin begins a turn, with a master if the disk lets it.
func begin(cfg Config) *turn {
	t := &turn{handlers: handlers{}, over: make(chan struct{})}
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

// take makes t the present turn.
func (r *Role) take(t *turn) {
	old := r.now.Swap(t)
	if old != nil {
		defer close(old.over)
	}
	if p := r.cfg.stoppedProblem(t.why); p == nil && t.why != nil {
		r.cfg.Logger.Error("cannot run the master role on this node; retrying", "dir", r.cfg.Dir, "err", t.why)
	} else if p != nil && (old == nil || old.why == nil || old.why.Error() != t.why.Error()) {
		r.cfg.Logger.Error(p.What, "dir", r.cfg.Dir, "next", p.Next)
	}
}

// keep has another master begin when one has ended by itself.
func (r *Role) keep() {
	unreadable := 0
	for pause := againMin; ; pause = min(2*pause, againMax) {
		if m := r.now.Load().master; m != nil {
			began := r.cfg.Clock.Now()
			if !r.awaitFailure(m) {
				return
			}
			if r.cfg.Clock.Now().Sub(began) > againMax {
				pause = againMin
			}
			unreadable = -1
		}
		cause := r.now.Load().why
		if behind := new(behindError); errors.As(cause, &behind) {
			return // another start would serve the same metadata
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
		if !clock.Sleep(r.ctx, r.cfg.Clock, wait) {
			return
		}
		r.take(begin(r.cfg))
	}
}

// repair rebuilds the master and reports the result.
func (r *Role) repair(cause error) error {
	err := r.rebuild(cause)
	switch {
	case err == nil:
		r.cfg.Logger.Warn("this master's metadata was unusable and was rebuilt from another master", "dir", r.cfg.Dir, "cause", cause)
		r.cfg.recovery.noteRepair(cause, r.cfg.Clock.Now())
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

// awaitFailure waits until a master has failed, and closes its files.
// It returns false if the role ends first.
func (r *Role) awaitFailure(m *Master) bool {
	select {
	case <-m.failed:
	case <-r.ctx.Done():
		return false
	}
	why := m.err
	if damage := r.cfg.recovery.damage(); damage != nil && errors.Is(why, ashlar.Corrupt) && !needsRepair(why) {
		why = damage // applying an entry has read it
	}
	r.take(&turn{why: why, over: make(chan struct{})})
	if err := m.Kill(); err != nil {
		r.cfg.Logger.Warn("cannot close the master's files after a failure of its disk", "err", err)
	}
	return true
}

func isReadError(err error) bool {
	var e *fs.PathError
	return errors.As(err, &e) && e.Op == "read" && vfs.OfDisk(e)
}

// Member returns which member of the group this node is and how often that was
// started, zeros while it is none.
func (r *Role) Member() (id ashlar.MemberID, life uint64) {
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
	r.cancel()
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

// Handle implements registry.
func (h handlers) Handle(k wire.Kind, f rpc.Handler) { h[k] = handler{f, h[k].quick} }

// HandleQuick implements registry.
func (h handlers) HandleQuick(k wire.Kind, q rpc.Quick) { h[k] = handler{h[k].usual, q} }

// handle has the server ask the master that there is.
func (r *Role) handle() {
	known := handlers{}
	(&Master{}).handle(known)
	for k, h := range known {
		r.cfg.Server.Handle(k, func(ctx context.Context, q *rpc.Request) (wire.Message, error) {
			if w, ok := q.Msg.(*wire.Witness); ok && nodeOnly(q) == nil {
				r.cfg.recovery.addContact(w.Addr, w.Member != 0)
			}
			t := r.now.Load()
			if t.master == nil {
				return r.serveStopped(ctx, q, t)
			}
			return t.handlers[k].usual(ctx, q)
		})
		if rights.Open(k) {
			r.cfg.Server.Allow(k, nil) // lead.permit looks at the rest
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
func (r *Role) serveStopped(ctx context.Context, q *rpc.Request, t *turn) (wire.Message, error) {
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
func (r *Role) absent(ctx context.Context, q *rpc.Request, t *turn) error {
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
