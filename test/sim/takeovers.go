package sim

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/service"
)

// takeovers is who has what gateways serve, and counts what runs with gateways are for.
type takeovers struct {
	mu  sync.Mutex
	has map[string]*opened // by source
	// of is by source how often it came to a gateway from another that had not given it up.
	of map[string]int

	paths Paths // but for the takeovers
}

// Paths is what came to pass in a run with gateways.
type Paths struct {
	Takeovers int // images that came to a gateway from another that was lost
	Late      int // changes that a gateway had when it woke, whose blocks their initiators had changed since
	Kept      int // writes refused because of a reservation that was granted before a takeover

	Unpublished int // initiators that were fenced with unanswered changes
	Handovers   int // guests that took an attached image from an older guest
}

// sum returns what has come to pass.
func (t *takeovers) sum() Paths {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := t.paths
	for _, n := range t.of {
		out.Takeovers += n
	}
	return out
}

// count is how often one source was taken over.
func (t *takeovers) count(source string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.of[source]
}

// refused counts a write that a reservation forbade, if that has outlived a takeover.
func (t *takeovers) refused(x *reservation) {
	if t.count(diskSources[1]) > x.takes {
		t.paths.Kept++
	}
}

// watched is the cluster as a gateway has it, whose images are counted.
type watched struct {
	cluster
	m *Machine
}

type cluster = service.Cluster // which has a method of that name

// opened is an image that a gateway has.
type opened struct {
	service.Image
	by    watched
	given bool // while nobody else could have it
}

func (w watched) Open(ctx context.Context, source, uuid string, readOnly bool) (service.Image, error) {
	i, err := w.cluster.Open(ctx, source, uuid, readOnly)
	if err != nil {
		return nil, err
	}
	o, t := &opened{Image: i, by: w}, &w.m.c.takeovers
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.has == nil {
		t.has, t.of = map[string]*opened{}, map[string]int{}
	}
	if old := t.has[source]; old != nil && !old.given && old.by.m != w.m {
		t.of[source]++
		w.m.c.trace.add("%s takes %s over from %s", w.m.name, source, old.by.m.name)
	}
	t.has[source] = o
	return o, nil
}

func (o *opened) Close(ctx context.Context) error {
	t := &o.by.m.c.takeovers
	t.mu.Lock()
	o.given = o.by.LeaseValid()
	t.mu.Unlock()
	return o.Image.Close(ctx)
}

// stranded is a change that its initiator gave up while the gateway slept that has it.
type stranded struct {
	who     *initiator
	key     string
	changed bool // the initiator has been answered a later change of the block
}

// strand notes that a command was given up.
func (i *initiator) strand(gateway string, a *asking) {
	if m := i.c.byName[gateway]; m.paused && a.Kind.Changes() {
		m.stranded = append(m.stranded, &stranded{who: i, key: a.Key})
	}
}

// changed notes that a change was answered.
func (i *initiator) changed(key string) {
	for _, m := range i.c.machines {
		for _, s := range m.stranded {
			s.changed = s.changed || s.who == i && s.key == key
		}
	}
}

// wakes counts what a machine's process finds when it wakes that it must not do.
func (t *takeovers) wakes(m *Machine) {
	for _, s := range m.stranded {
		if s.changed {
			t.paths.Late++
			m.c.trace.add("%s has a late change of %s by %s", m.name, s.key, s.who.name)
		}
	}
	m.stranded = nil
}

// asleepAfter is at most how long after a change was sent its gateway is paused by
// caught: it is anywhere between there and the disks then.
const asleepAfter = 3 * time.Millisecond

// catch pauses a gateway's machine while it has a change to make, for which it waits no
// longer than the fault lasts.
func (r *run) catch(m *Machine, f Fault) {
	sent := make(chan struct{})
	m.awaited = sent
	r.ends.Go(func() {
		select {
		case <-sent:
			time.Sleep(time.Duration(r.c.random() % uint64(asleepAfter)))
		case <-time.After(f.For):
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		f.Kind = pause
		r.inject(f)
	})
}

// sent notes that a change is on its way to a gateway.
func (m *Machine) sent() {
	if m.awaited != nil {
		close(m.awaited)
		m.awaited = nil
	}
}
