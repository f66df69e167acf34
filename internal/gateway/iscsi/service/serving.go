package service

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
)

// serving is the state of one incarnation of a gateway.
type serving struct {
	conf    Config
	ctx     context.Context // ends with the incarnation
	server  *iscsi.Server
	view    *clusterView
	docs    ashlar.DocumentStore // accepts writes only in this incarnation
	senders senders
	guide   atomic.Pointer[guide]
	stops   atomic.Uint64 // how often an owner has said ReadNoMore

	mu         sync.Mutex // guards what follows
	all        *admin.Targets
	targets    map[string]*target
	units      map[string]*unit  // by what is said of them
	images     map[string]*image // by source
	missing    map[string]string // what is not served, and why
	unresolved []string          // sources of LUNs that do not exist
	untold     bool              // that this gateway has an image no more
	applied    chan struct{}     // closed by the next apply

	states    states
	published published
}

// target is a target that is served.
type target struct {
	*admin.Target
	units  map[uint8]*unit
	images atomic.Pointer[map[int]*image] // of the units
	limits atomic.Pointer[limiters]
	// views are what initiators see: one for all of them, or where a LUN has an
	// ACL of its own one for each.
	views map[viewer]*targetView
}

// viewer is an initiator; the zero one is everybody.
type viewer struct {
	name string
	from netip.Addr
}

// targetView is a target as an initiator sees it.
type targetView struct {
	scsi    *scsi.Target
	units   map[uint8]*unit
	nexuses map[scsi.NexusID]*scsi.Nexus // nil while it begins
}

// guide finds what commands of other gateways are for.
type guide struct {
	units   map[uint64]guided // by idOf
	targets map[string]*target
}

type guided struct {
	scsi  *scsi.Unit
	image *image
}

// incarnationStore writes configuration records only within one incarnation.
type incarnationStore struct {
	Cluster
	incarnation uint64
}

func (d incarnationStore) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	return d.PutIn(ctx, d.incarnation, docs...)
}

func newServing(ctx context.Context, conf Config, server *iscsi.Server, peers *clusterView) *serving {
	s := &serving{
		conf: conf, ctx: ctx, server: server, view: peers, docs: incarnationStore{conf.Cluster, peers.incarnation}, targets: map[string]*target{}, units: map[string]*unit{}, images: map[string]*image{},
		missing: map[string]string{}, applied: make(chan struct{}),
	}
	s.guide.Store(&guide{})
	return s
}

// show lets other gateways find what is served now. mu must be held.
func (s *serving) show() {
	g := &guide{units: map[uint64]guided{}, targets: maps.Clone(s.targets)}
	for key, u := range s.units {
		if u.image != nil {
			g.units[idOf(key)] = guided{u.scsi, u.image}
		}
	}
	s.guide.Store(g)
}

// regroup tells initiators which gateways there are, from one change to the next.
func (s *serving) regroup(ctx context.Context) {
	for ctx.Err() == nil {
		next, groups := s.view.next(), s.view.groups()
		s.mu.Lock()
		for _, t := range s.targets {
			for _, v := range t.views {
				v.scsi.SetGroups(groups)
			}
		}
		s.mu.Unlock()
		select {
		case <-next:
		case <-ctx.Done():
		}
	}
}

// hasImages tells whether this gateway has any.
func (s *serving) hasImages() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.images {
		if i.own.Load() != nil {
			return true
		}
	}
	return false
}

// hasNexus tells whether an initiator is logged in here under a name.
func (s *serving) hasNexus(id scsi.NexusID) bool {
	all := s.server.Sessions()
	return slices.ContainsFunc(all, func(o iscsi.Session) bool { return nexusOf(&o) == id })
}

// apply makes what is served be what is configured. What can not be served now is
// noted, and tried again with the next call.
func (s *serving) apply(ctx context.Context, all *admin.Targets) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = all
	was := s.missing
	s.missing, s.unresolved = map[string]string{}, nil
	wanted := map[string]int{}
	for _, t := range all.List {
		for i := range t.LUNs {
			wanted[keyOf(t, &t.LUNs[i])]++
		}
	}
	names := map[string]bool{}
	for _, conf := range all.List {
		names[conf.Name] = true
		t := s.targets[conf.Name]
		if t == nil {
			t = &target{units: map[uint8]*unit{}, views: map[viewer]*targetView{}}
			t.images.Store(new(map[int]*image))
			s.targets[conf.Name] = t
		}
		was := t.Target
		t.Target = conf
		t.limit(was)
		s.applyUnits(ctx, t, wanted)
	}
	deleted := map[string]bool{}
	for name := range s.targets {
		if !names[name] {
			deleted[name] = true
			delete(s.targets, name)
		}
	}
	s.endForbidden(s.server.Sessions(), deleted)
	sessions := map[string][]iscsi.Session{}
	for _, o := range s.server.Sessions() {
		sessions[o.Target] = append(sessions[o.Target], o)
	}
	for _, t := range s.targets {
		t.applyViews(sessions[t.Name])
	}
	s.disown(ctx, s.tidy())
	s.show()
	close(s.applied)
	s.applied = make(chan struct{})
	for what, why := range s.missing {
		if was[what] != why {
			s.conf.Logger.Warn("cannot serve part of the iSCSI configuration; some targets or LUNs may be unavailable on this gateway", "what", what, "why", why)
		}
	}
}

// incomplete tells whether something that is configured is not served, or what is said of
// this gateway is not so.
func (s *serving) incomplete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.missing) > 0 || s.untold
}

// applyUnits finds or makes the units of a target. mu must be held.
func (s *serving) applyUnits(ctx context.Context, t *target, wanted map[string]int) {
	next := map[uint8]*unit{}
	for i := range t.LUNs {
		l := &t.LUNs[i]
		u, err := s.unit(ctx, t, l, wanted)
		if err != nil {
			s.missing[fmt.Sprintf("LUN %d of %s", l.Number, t.Name)] = err.Error()
		}
		if isMissing(err) {
			s.unresolved = append(s.unresolved, l.Source)
		}
		if u != nil {
			next[l.Number] = u
		}
	}
	t.units = next
	images := map[int]*image{}
	for n, u := range next {
		if u.image != nil {
			images[int(n)] = u.image
		}
	}
	t.images.Store(&images)
}

// unit finds or makes the unit of a LUN. With an error it returns the one that there
// was, if it is as it was and may soon be changed. mu must be held.
func (s *serving) unit(ctx context.Context, t *target, l *admin.LUN, wanted map[string]int) (*unit, error) {
	key := keyOf(t.Target, l)
	if u := s.units[key]; u != nil {
		return u, nil
	}
	if old := t.units[l.Number]; old != nil && wanted[old.key] == 0 && s.uses(old) == 1 {
		was := old.key
		done, err := s.remake(ctx, old, t.Target, l)
		if done {
			delete(s.units, was)
			s.units[old.key] = old
		}
		switch {
		case err != nil && (done || !ashlar.KindOf(err).Retryable()):
			return nil, err
		case done || err != nil:
			return old, err
		}
	}
	u, err := s.makeUnit(ctx, t.Target, l)
	if err != nil {
		return nil, err
	}
	s.units[key] = u
	return u, nil
}

// uses counts the LUNs of a unit. mu must be held.
func (s *serving) uses(u *unit) int {
	n := 0
	for _, t := range s.targets {
		for _, o := range t.units {
			if o == u {
				n++
			}
		}
	}
	return n
}

// endForbidden closes the iSCSI sessions of those who may no longer be there, and
// of those who see other units than they did: they log in again. Who is logging in
// meets the configuration as it is when the nexus begins. mu must be held.
func (s *serving) endForbidden(sessions []iscsi.Session, deleted map[string]bool) {
	for _, o := range sessions {
		if s.targets[o.Target] == nil && !deleted[o.Target] { // discovery, or a published image
			continue
		}
		name, from := o.Initiator.Name, o.Initiator.From.Addr()
		if t := s.targets[o.Target]; t != nil {
			has, entered := t.viewOf(nexusOf(&o))
			if t.ACL.Allows(name, from) && (!entered || has == t.viewer(name, from)) {
				continue
			}
		}
		if err := s.server.EndSession(o.TSIH); err == nil {
			s.conf.Logger.Info("closed an iSCSI session because its target was changed or deleted", "target", o.Target, "initiator", name)
		}
	}
}

// viewOf returns whose view a nexus has, false if it has not begun.
func (t *target) viewOf(id scsi.NexusID) (viewer, bool) {
	for who, v := range t.views {
		if _, ok := v.nexuses[id]; ok {
			return who, true
		}
	}
	return viewer{}, false
}

// applyViews gives every view the units it should have, and drops those nobody
// uses any more. mu must be held.
func (t *target) applyViews(sessions []iscsi.Session) {
	used := map[viewer]bool{}
	for _, o := range sessions {
		used[t.viewer(o.Initiator.Name, o.Initiator.From.Addr())] = true
	}
	for who, v := range t.views {
		if used[who] {
			v.set(t.seen(who))
			continue
		}
		v.set(nil)
		delete(t.views, who)
	}
}

// viewer returns whose view an initiator has.
func (t *target) viewer(name string, from netip.Addr) viewer {
	if !slices.ContainsFunc(t.LUNs, func(l admin.LUN) bool { return !l.ACL.Empty() }) {
		return viewer{}
	}
	return viewer{name, from.Unmap()}
}

// seen are the units that somebody may see.
func (t *target) seen(who viewer) map[uint8]*unit {
	out := map[uint8]*unit{}
	for n, u := range t.units {
		if l := t.LUN(n); l.ACL.Empty() || l.ACL.Allows(who.name, who.from) {
			out[n] = u
		}
	}
	return out
}

// set changes the units of a view.
func (v *targetView) set(units map[uint8]*unit) {
	for n, u := range v.units {
		if units[n] != u {
			_ = v.scsi.RemoveUnit(uint16(n)) // it is there
		}
	}
	for n, u := range units {
		if v.units[n] != u {
			_ = v.scsi.AddUnit(uint16(n), u.scsi) // the number is free
		}
	}
	v.units = units
}

// served returns a target, nil if there is none of that name.
func (s *serving) served(name string) *target {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.targets[name]
}

// enter begins a nexus of an initiator at a target.
func (s *serving) enter(ctx context.Context, name string, who *iscsi.Initiator, id scsi.NexusID) (*scsi.Nexus, error) {
	v, err := s.viewTarget(name, who, id)
	if err != nil {
		return nil, err
	}
	n, err := v.scsi.Open(ctx, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if v.nexuses[id] = n; err != nil {
		delete(v.nexuses, id)
	}
	return n, err
}

// viewTarget finds or makes what an initiator sees, and notes that its nexus begins there.
func (s *serving) viewTarget(name string, who *iscsi.Initiator, id scsi.NexusID) (*targetView, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sessions := s.server.Sessions() // under mu, or the nexus of a concurrent login would be forgotten
	t := s.targets[name]
	if t == nil || !t.ACL.Allows(who.Name, who.From.Addr()) { // it was changed since the login began
		return nil, noTarget(name)
	}
	t.forget(id)
	for _, o := range t.views {
		o.forget(sessions)
	}
	key := t.viewer(who.Name, who.From.Addr())
	v := t.views[key]
	if v == nil {
		v = &targetView{scsi: scsi.NewTarget(name), nexuses: map[scsi.NexusID]*scsi.Nexus{}}
		v.scsi.SetGroups(s.view.groups())
		v.set(t.seen(key))
		t.views[key] = v
	}
	v.nexuses[id] = nil
	return v, nil
}

// forget drops a nexus that has ended; another of its name is about to begin.
func (s *serving) forget(target string, id scsi.NexusID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.targets[target]; t != nil {
		t.forget(id)
	}
}

func (t *target) forget(id scsi.NexusID) {
	for _, v := range t.views {
		delete(v.nexuses, id)
	}
}

// entered tells whether the nexus of an iSCSI session has begun.
func (s *serving) entered(o *iscsi.Session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.targets[o.Target]
	if t == nil {
		return s.published.nexus(o) != nil
	}
	_, ok := t.viewOf(nexusOf(o))
	return ok
}

// nexusOf names the nexus of an iSCSI session (RFC 7143 §4.2.7).
func nexusOf(o *iscsi.Session) scsi.NexusID {
	return scsi.NexusID{Initiator: fmt.Sprintf("%s,i,0x%012x", o.Initiator.Name, o.ISID), Port: o.Group}
}

// forget drops nexuses that no iSCSI session has any more.
func (v *targetView) forget(sessions []iscsi.Session) {
	left := map[scsi.NexusID]bool{}
	for i := range sessions {
		left[nexusOf(&sessions[i])] = true
	}
	maps.DeleteFunc(v.nexuses, func(id scsi.NexusID, _ *scsi.Nexus) bool { return !left[id] })
}

// traffic returns what an iSCSI session did with each unit.
func (s *serving) traffic(o *iscsi.Session) []scsi.Traffic {
	if n := s.published.nexus(o); n != nil {
		return n.Traffic()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.targets[o.Target]
	if t == nil {
		return nil
	}
	for _, v := range t.views {
		if n := v.nexuses[nexusOf(o)]; n != nil {
			return n.Traffic()
		}
	}
	return nil
}

// tidy gives up units and images that no LUN has any more, and tells whether there were
// such images. mu must be held.
func (s *serving) tidy() (closed bool) {
	images, used := map[*image]bool{}, map[*unit]bool{}
	for _, t := range s.targets {
		for _, u := range t.units {
			used[u] = true
		}
	}
	for key, u := range s.units {
		if !used[u] {
			delete(s.units, key)
			s.states.drop(u)
			if u.image != nil {
				u.image.detach(u.scsi)
			}
		} else if u.image != nil {
			images[u.image] = true
		}
	}
	for source, i := range s.images {
		if !images[i] {
			delete(s.images, source)
			s.closeImage(i)
			closed = true
		}
	}
	return closed
}

// disown lets it be known that this gateway has not the images any more that no LUN has:
// nobody else would take those, and say so. closed: it has just given up some, and may not
// have read what it said of them. mu must be held.
func (s *serving) disown(ctx context.Context, closed bool) {
	s.untold = false
	if closed {
		_, err := s.view.readOwners(ctx)
		s.untold = err != nil
	}
	served := map[string]bool{}
	for _, i := range s.images {
		served[i.uuid] = true
	}
	for uuid, incarnation := range s.view.has() {
		if served[uuid] {
			continue
		}
		err := state.ChangeImageOwner(ctx, s.docs, uuid, func(o *state.ImageOwner) {
			if o.Gateway == s.conf.Name && o.Session == incarnation {
				o.Gateway, o.Session = "", 0
			}
		})
		s.untold = s.untold || err != nil
	}
}

func (s *serving) closeImage(i *image) {
	if err := i.stop(); err != nil {
		s.conf.Logger.Warn("cannot release an image; this gateway may still own it", "image", i.name(), "err", err)
	}
}

// close gives up all images. No command runs any more.
func (s *serving) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var wg sync.WaitGroup
	for _, i := range s.images {
		wg.Go(func() { s.closeImage(i) })
	}
	s.published.awaitClosed()
	wg.Wait()
	s.images = nil
}
