package service

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// With its reply to a READ, the owner of an image grants the sending gateway a read delegation. That gateway then
// serves further reads directly from the chunkservers. The owner recalls all delegations before the state of a logical
// unit changes, for example by a reservation. See docs/internals/decisions/0013-the-owner-delegates-reads.md.
const (
	// delegationTerm is the duration of a read delegation, counted from the time at which the READ was sent.
	delegationTerm = state.ReadDelegationMax
	// delegationExpiry is delegationTerm as the owner counts it, with a margin for clock drift.
	delegationExpiry = delegationTerm + delegationTerm/10
	// delegatedReadBackoff is how long a gateway forwards all reads after a delegated read has failed.
	delegatedReadBackoff = 10 * time.Second
	// openDelegatedTimeout limits the time to open an image for delegated reads.
	openDelegatedTimeout = 5 * time.Second
)

// readers tracks the read delegations that this gateway has granted as the owner of an image.
type readers struct {
	mu    sync.Mutex
	until map[string]clock.Time // by name
	alone int                   // changes of a State that are under way: nobody is let
	// former is until when there may be some whom another owner has let.
	former clock.Time
}

// taken notes that the image has come here.
func (r *readers) taken(now clock.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.former = now.Add(delegationExpiry)
}

// grantDelegation notes that a gateway may read the image by itself, if it knows the State of the unit,
// and returns the inode, 0 if it may not.
func (i *image) grantDelegation(from string, u *scsi.Unit, revision uint64) uint64 {
	r, now := &i.readers, i.s.conf.Clock.Now()
	r.mu.Lock()
	ok := r.alone == 0 && u.State().Revision == revision
	if ok {
		if r.until == nil {
			r.until = map[string]clock.Time{}
		}
		r.until[from] = now.Add(delegationExpiry)
	}
	r.mu.Unlock()
	// Whoever has the image next counts from when it got it.
	o := i.own.Load()
	if !ok || o == nil || !i.s.view.valid() {
		return 0
	}
	return (*o).Object()
}

// alone is scsi.Config.Alone.
func (i *image) alone(ctx context.Context) (release func(), err error) {
	r := &i.readers
	r.mu.Lock()
	r.alone++
	r.mu.Unlock()
	release = func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.alone--
	}
	for {
		former, err := i.stopAll(ctx)
		if err != nil {
			release()
			return nil, err
		}
		r.mu.Lock()
		same := r.former == former // else the image was elsewhere meanwhile
		if same {
			clear(r.until)
			r.former = 0
		}
		r.mu.Unlock()
		if same {
			return release, nil
		}
	}
}

// stopAll returns when no other gateway reads the image by leave that it had before, and
// until when there might have been some of a former owner.
func (i *image) stopAll(ctx context.Context) (former clock.Time, err error) {
	r, now, until := &i.readers, i.s.conf.Clock.Now(), map[string]clock.Time{}
	r.mu.Lock()
	former = r.former
	for name, t := range r.until {
		if t > now {
			until[name] = t
		}
	}
	r.mu.Unlock()
	if former > now {
		all, err := admin.Gateways(ctx, i.s.conf.Cluster)
		if err != nil {
			return 0, err
		}
		for _, g := range all {
			if g.Name != i.s.conf.Name {
				until[g.Name] = max(until[g.Name], former)
			}
		}
	}
	var wg sync.WaitGroup
	for name, t := range until {
		wg.Go(func() { i.stopReading(ctx, name, t) })
	}
	wg.Wait()
	return former, ctx.Err()
}

// stopReading returns when a gateway does not read the image by itself any more: it says
// so, or the time is over.
func (i *image) stopReading(ctx context.Context, name string, until clock.Time) {
	left := func() time.Duration { return until.Sub(i.s.conf.Clock.Now()) }
	actx, cancel := context.WithTimeout(ctx, left())
	defer cancel()
	if i.s.conf.Cluster.Ask(actx, i.s.view.addr(name), &wire.ReadNoMore{}, &wire.Empty{}) != nil {
		clock.Sleep(ctx, clock.Real, left())
	}
}

// readDelegation permits this gateway to read a logical unit whose image another gateway owns.
type readDelegation struct {
	until   clock.Time
	stops   uint64 // of the gateway when it was asked
	object  uint64
	renewed atomic.Bool     // or about to be
	ctx     context.Context // ends with it
}

// holds reports whether the delegation is still valid.
func (d *readDelegation) holds(s *serving) bool {
	return d.stops == s.stops.Load() && s.conf.Clock.Now() < d.until
}

// reading is what a gateway keeps of an image that another has.
type reading struct {
	read      atomic.Uint32                  // reads that the owner was not told of
	delegated atomic.Pointer[delegatedImage] // nil until it was worth it
	shunned   atomic.Int64                   // until which clock.Time only the owner reads
	opening   atomic.Bool
	tasks     sync.WaitGroup
}

// delegatedImage is an image that is open for delegated reads.
type delegatedImage struct {
	Image
	object uint64
}

// Read serves a read under a delegation. It checks the delegation again afterwards, so the whole read happened while it
// was valid. After half of the term, one read goes to the owner to renew the delegation.
func (r *route) Read(_ context.Context, target string, c *scsi.Command, p []byte, off uint64) bool {
	s, a, o := r.i.s, r.delegation.Load(), r.i.delegated.Load()
	if a == nil || o == nil || o.object != a.object || !a.holds(s) || s.limits(target, c.LUN) {
		return false
	}
	if a.until.Sub(s.conf.Clock.Now()) < delegationTerm/2 && a.renewed.CompareAndSwap(false, true) {
		return false
	}
	if err := o.ReadAt(a.ctx, p, off); err != nil {
		if a.stops == s.stops.Load() { // the owner may reach what this gateway does not
			r.i.shunned.Store(int64(s.conf.Clock.Now().Add(delegatedReadBackoff)))
		}
		return false
	}
	if !a.holds(s) || !s.view.valid() {
		return false
	}
	r.i.read.Add(1)
	return true
}

// limits tells whether a logical unit of a target has limits, which its owner counts, or
// is not known.
func (s *serving) limits(target string, lun [8]byte) bool {
	t := s.guide.Load().targets[target]
	return t == nil || (*t.limits.Load())[unitOf(lun)] != nil || t.limitedImage(lun) != nil
}

// acceptDelegation notes that the owner lets this gateway read an image, which is opened if it is not.
func (r *route) acceptDelegation(until clock.Time, stops, object uint64) {
	i, now := r.i, r.i.s.conf.Clock.Now()
	if int64(now) < i.shunned.Load() {
		return
	}
	ctx, end := context.WithTimeout(i.ctx, until.Sub(now))
	context.AfterFunc(ctx, end) // not earlier: a read keeps the delegation with which it began
	r.delegation.Store(&readDelegation{until: until, stops: stops, object: object, ctx: ctx})
	if o := i.delegated.Load(); o != nil && o.object == object || !i.opening.CompareAndSwap(false, true) {
		return
	}
	i.tasks.Go(func() {
		defer i.opening.Store(false)
		ctx, cancel := context.WithTimeout(i.ctx, openDelegatedTimeout)
		defer cancel()
		o, err := i.s.conf.Cluster.OpenDelegated(ctx, i.name(), i.uuid)
		if err != nil {
			i.s.conf.Logger.Debug("cannot open an image for direct reads; forwarding reads to its owner", "image", i.name(), "err", err)
			return
		}
		i.setDelegatedImage(&delegatedImage{o, o.Object()})
	})
}

// setDelegatedImage replaces the image for delegated reads, and closes the previous one. o may be nil.
func (i *image) setDelegatedImage(o *delegatedImage) {
	if was := i.delegated.Swap(o); was != nil {
		if err := i.close(was.Image); err != nil {
			i.s.conf.Logger.Debug("cannot close an image that was open for direct reads", "image", i.name(), "err", err)
		}
	}
}
