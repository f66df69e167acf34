package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
)

const (
	// retryPause is the time between two attempts of a failed request or takeover.
	retryPause = 200 * time.Millisecond
	// resyncPauseMax bounds the pause after a failed resynchronization, which doubles. Each attempt repeats the comparison.
	resyncPauseMax = 10 * time.Second
	// configureWait is about the time that a replica has to learn of its group.
	configureWait = 2 * time.Second
	// markDelay is the time after an operation until the replicas learn that it is committed.
	markDelay = 100 * time.Millisecond
)

// term is a replica's work as the primary of one epoch. It ends with ctx.
type term struct {
	*Replica
	config ashlar.Group
	ctx    context.Context
	cancel context.CancelFunc

	// Replica.mu guards the rest.
	order    protocol.Locks
	attempts uint64
	// sequencer is nil until the takeover is complete.
	sequencer *protocol.Sequencer
	// peers receive all operations. The primary is the first. The slice is replaced, and never changed.
	peers []*peer
	// resigned says that the masters may replace the primary without waiting for its lease (I-6).
	resigned  bool
	announced bool
	marking   bool
	// mergeDelays counts the running searches and resynchronizations, and admitted the changes of the running layer operations.
	mergeDelays, admitted int
	reported              map[Report]bool
	// removed has the layers that were deleted in this epoch, so that no late write creates them again.
	removed map[ashlar.LayerID]bool
	// converted has the syncing replicas that are known to need no first comparison after an import.
	converted map[ashlar.DiskID]bool
}

// peer is the primary's side of a link.
type peer struct {
	disk   ashlar.DiskID
	link   protocol.Link
	ctx    context.Context
	cancel context.CancelFunc
	// state and results are those at the start of the link.
	state   protocol.State
	results *protocol.Results

	// Replica.mu guards these.
	syncing, full bool
}

// replicaError is the failure of a request to a replica.
type replicaError struct {
	disk ashlar.DiskID
	err  error
}

func (e *replicaError) Error() string {
	return fmt.Sprintf("the replica on disk %d: %v", e.disk, e.err)
}

func (e *replicaError) Unwrap() error { return e.err }

func newTerm(r *Replica, config ashlar.Group) *term {
	t := &term{Replica: r, config: config, reported: map[Report]bool{}, removed: map[ashlar.LayerID]bool{}, converted: map[ashlar.DiskID]bool{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.announced = config.Count(ashlar.InSync) == len(config.Members)
	return t
}

func (t *term) run() {
	if !t.retry(t.ctx, func() error { return t.blame(t.takeOver()) }) {
		return
	}
	for _, disk := range members(t.config, ashlar.Syncing) {
		t.Scheduler.Go(func() {
			for pause := retryPause; t.resynchronize(disk) != nil; pause = min(2*pause, resyncPauseMax) {
				if !t.sleep(t.ctx, pause) {
					return
				}
			}
			t.report(Synced, disk, nil)
		})
	}
}

// retry calls f until it succeeds, or ctx ends.
func (t *term) retry(ctx context.Context, f func() error) bool {
	for ctx.Err() == nil {
		if f() == nil {
			return true
		}
		t.sleep(ctx, retryPause)
	}
	return false
}

// report tells the masters something in the background, unless that is already in progress.
func (t *term) report(kind ReportKind, disk ashlar.DiskID, cause error) {
	key := Report{Kind: kind, Disk: disk}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reported[key] || t.ctx.Err() != nil {
		return
	}
	t.reported[key], t.resigned = true, t.resigned || kind == Failed && disk == t.ID
	t.Scheduler.Go(func() {
		t.retry(t.ctx, func() error { return t.Host.Report(t.ctx, Report{kind, t.config.Epoch, disk, cause}) })
		// The masters leave the group as it is if no other in-sync replica serves.
		if t.sleep(t.ctx, retryPause); t.over() {
			t.report(Renew, 0, nil)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.reported, key)
	})
}

// blame reports the replica that has caused an error, if there is one, and returns the error.
func (t *term) blame(err error) error {
	if e, ok := errors.AsType[*replicaError](err); ok {
		t.report(Failed, e.disk, e.err)
	} else if err != nil {
		t.report(Failed, t.ID, err)
	}
	return err
}

// over reports whether the primary must not answer any more.
func (t *term) over() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.resigned || t.ctx.Err() != nil
}

// announce returns when the masters know that the group changes in this epoch (I-5).
func (t *term) announce() error {
	t.mu.Lock()
	announced := t.announced
	t.mu.Unlock()
	if announced {
		return nil
	}
	if !t.retry(t.ctx, func() error { return t.Host.Report(t.ctx, Report{Kind: Changed, Epoch: t.config.Epoch}) }) {
		return ashlar.WrongEpoch
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.announced = true
	return nil
}

// open starts a link to a replica. The link ends with ctx, or with its cancel.
func (t *term) open(ctx context.Context, disk ashlar.DiskID) (*peer, error) {
	t.mu.Lock()
	t.attempts++
	p := &peer{disk: disk, link: protocol.Link{Epoch: t.config.Epoch, Attempt: t.attempts}}
	t.mu.Unlock()
	p.ctx, p.cancel = context.WithCancel(ctx)
	request := &protocol.Open{Config: t.config, Attempt: p.link.Attempt}
	reply, err := t.call(p, request)
	// The masters may tell a new replica about its group later than the primary.
	for pause := time.Millisecond; errors.Is(err, ashlar.NotReady) && pause < configureWait && t.sleep(p.ctx, pause); pause *= 2 {
		reply, err = t.call(p, request)
	}
	if err != nil {
		p.cancel()
		return nil, err
	}
	p.state, p.results = reply.State, reply.Results
	return p, nil
}

// call sends a request once.
func (t *term) call(p *peer, request protocol.Request) (reply *protocol.Reply, err error) {
	switch {
	case p.ctx.Err() != nil:
		return nil, ashlar.WrongEpoch
	case p.disk == t.ID:
		reply, err = t.Handle(request)
	default:
		reply, err = t.Host.Call(p.ctx, p.disk, request)
	}
	if err != nil {
		return nil, &replicaError{p.disk, err}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p.full = reply.Full
	return reply, nil
}

// inSync returns the peers that are not syncing. t.mu must be held.
func (t *term) inSync() []*peer {
	return slices.DeleteFunc(slices.Clone(t.peers), func(p *peer) bool { return p.syncing })
}

func (t *term) currentPeers() []*peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers
}

// broadcast returns when all in-sync replicas have executed a request (I-5). It repeats the request for one
// that fails, until the masters remove that replica. The term then ends, and broadcast fails.
func (t *term) broadcast(peers []*peer, request func(protocol.Link) protocol.Request) error {
	return t.parallel(len(peers), func(i int) error {
		p := peers[i]
		ok := t.retry(t.ctx, func() error {
			_, err := t.call(p, request(p.link))
			if err == nil || t.detach(p) {
				return nil
			}
			return t.blame(err)
		})
		if !ok {
			return ashlar.WrongEpoch
		}
		return nil
	})
}

// detach ends the link of a syncing replica, whose resynchronization then starts again. It returns false for an in-sync one.
func (t *term) detach(p *peer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.syncing {
		p.cancel()
		t.peers = slices.DeleteFunc(slices.Clone(t.peers), func(q *peer) bool { return q == p })
	}
	return p.syncing
}

// replicate numbers an operation, and has all replicas apply it. Its spans must be locked.
func (t *term) replicate(op *protocol.Op) error {
	if err := t.announce(); err != nil {
		return err
	}
	now := uint32(t.Scheduler.Now().Unix())
	t.mu.Lock()
	op.Number(t.sequencer.Next(), now)
	marks, peers := t.sequencer.Marks(), t.peers
	t.mu.Unlock()
	if err := t.broadcast(peers, func(l protocol.Link) protocol.Request { return &protocol.Apply{Link: l, Marks: marks, Op: op} }); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sequencer.Finish(op.Version)
	t.markSoon()
	return nil
}

// mark sends marks to the in-sync replicas. With sync, it makes all finished operations durable there.
func (t *term) mark(marks func(*protocol.Sequencer) protocol.Marks, sync bool) error {
	t.mu.Lock()
	m, peers := marks(t.sequencer), t.inSync()
	t.mu.Unlock()
	err := t.broadcast(peers, func(l protocol.Link) protocol.Request { return &protocol.Mark{Link: l, Marks: m, Sync: sync} })
	if err == nil && sync {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.sequencer.Synced(m) {
			t.markSoon()
		}
	}
	return err
}

// markSoon brings the replicas' marks up to date after a delay, so that an idle group has nothing to compare. t.mu must be held.
func (t *term) markSoon() {
	if t.marking {
		return
	}
	t.marking = true
	t.Scheduler.Go(func() {
		if t.sleep(t.ctx, markDelay) {
			_ = t.mark(t.publish, false) // it fails only at the end of the term
		}
	})
}

// publish returns the current marks, and lets the change lists forget their old entries. t.mu must be held.
func (t *term) publish(q *protocol.Sequencer) protocol.Marks {
	t.marking = false
	if now := t.Scheduler.Now(); now.Sub(t.keptAt).Abs() >= t.Limits.KeepChanges && t.config.Count(ashlar.InSync) == len(t.config.Members) {
		q.Forget(t.kept)
		t.kept, t.keptAt = q.Marks().Stable, now
	}
	return q.Publish()
}
