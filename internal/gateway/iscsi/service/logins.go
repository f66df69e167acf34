package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Two decisions about a login need all gateways: whether a target has reached its limit of iSCSI sessions, and which
// gateway is the least busy. The gateway asks its peers for their sessions, because a stored count could be wrong.

// sessionsAt asks another gateway who is logged in.
func (s *serving) sessionsAt(ctx context.Context, addr string) ([]report.TargetSession, error) {
	ctx, cancel := context.WithTimeout(ctx, greetMax)
	defer cancel()
	return state.ListTargetSessions(func(m, reply wire.Message) error { return s.conf.Cluster.Ask(ctx, addr, m, reply) })
}

var errFull = errors.New("the target has reached its limit of iSCSI sessions, counted across all gateways")

// reserveSession fails with ashlar.Overloaded if a target has reached its limit of iSCSI sessions. It also fails if a
// gateway that may have sessions does not respond, because a limit of one may protect a file system from a second host.
// Other logins wait, at all gateways, until done is called.
func (s *serving) reserveSession(ctx context.Context, t *admin.Target, id scsi.NexusID) (done func(), err error) {
	if t.SessionsMax == 0 {
		return func() {}, nil
	}
	s.forget(t.Name, id)
	living, done, err := s.conf.Cluster.Others(ctx, s.conf.Name)
	if err != nil {
		return nil, err
	}
	n, err := s.countAll(ctx, t.Name, living)
	if err == nil && n >= int(t.SessionsMax) {
		err = ashlar.E("login", ashlar.Overloaded, t.Name, errFull)
	}
	if err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// countAll counts the iSCSI sessions of a target here and at some other gateways.
func (s *serving) countAll(ctx context.Context, target string, names []string) (int, error) {
	n := 0
	for _, o := range s.server.Sessions() {
		if o.Target == target && s.entered(&o) {
			n++
		}
	}
	others, err := s.sessionsOf(ctx, names)
	if err != nil {
		return 0, ashlar.E("login", ashlar.Busy, target, fmt.Errorf("cannot check the target's session limit: %w", err))
	}
	for _, o := range others {
		if o.Target == target {
			n++
		}
	}
	return n, nil
}

// sessionsOf lists the iSCSI sessions of the named gateways. It fails if one of them does not respond.
func (s *serving) sessionsOf(ctx context.Context, names []string) (out []report.TargetSession, err error) {
	all, err := admin.Gateways(ctx, s.docs)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(g admin.Gateway) bool { return !slices.Contains(names, g.Name) })
	for i, r := range s.ask(ctx, all) {
		if r.err != nil && !errors.Is(r.err, ashlar.NotReady) { // a gateway that is not ready has no sessions
			return nil, fmt.Errorf("gateway %s is running but did not list its sessions: %w", all[i].Name, r.err)
		}
		out = append(out, r.sessions...)
	}
	return out, nil
}

// answered is what a gateway says.
type answered struct {
	sessions []report.TargetSession
	err      error
}

// ask asks gateways who is logged in, all at once.
func (s *serving) ask(ctx context.Context, all []admin.Gateway) []answered {
	out, done := make([]answered, len(all)), make(chan struct{})
	for i := range all {
		go func() {
			out[i].sessions, out[i].err = s.sessionsAt(ctx, all[i].Addr)
			done <- struct{}{}
		}()
	}
	for range all {
		<-done
	}
	return out
}

// busy is how much a gateway has to do for an initiator that logs in: what it has of that
// initiator comes first, so that one with several paths keeps them apart.
type busy struct {
	own, all int
}

func (b *busy) add(initiator, target, is, has string) {
	b.all++
	if initiator == is && target == has {
		b.own++
	}
}

// elsewhere returns the portal of a gateway that is less busy than this one, or of any if
// this one is to serve nobody, "" if there is none.
func (s *serving) elsewhere(ctx context.Context, g *Gateway, target string, who *iscsi.Initiator) string {
	least, at := busy{}, ""
	for _, o := range s.server.Sessions() {
		if o.Target == "" { // discovery
			continue
		}
		least.add(o.Initiator.Name, o.Target, who.Name, target)
	}
	if s.view.closed() {
		least.own, least.all = math.MaxInt, math.MaxInt
	}
	all := s.view.answering()
	for i, r := range s.ask(ctx, all) {
		var b busy
		for _, o := range r.sessions {
			b.add(o.Initiator, o.Target, who.Name, target)
		}
		portals := g.reachablePortals(&all[i], who.To.Addr())
		if r.err == nil && len(portals) > 0 && cmp.Or(b.own-least.own, b.all-least.all) < 0 {
			least, at = b, nearest(portals, who.To.Addr())
		}
	}
	return at
}

// nearest returns the portal that has most in common with the address that an initiator
// came to: it is likely to reach that one.
func nearest(portals []string, to netip.Addr) string {
	return slices.MaxFunc(portals, func(a, b string) int { return common(a, to) - common(b, to) })
}

// common returns how many bits a portal and an address begin with alike.
func common(portal string, to netip.Addr) int {
	a, err := netip.ParseAddrPort(portal)
	if err != nil {
		return 0
	}
	to = to.Unmap()
	for n := to.BitLen(); n > 0; n-- {
		if p, err := to.Prefix(n); err == nil && p.Contains(a.Addr().Unmap()) {
			return n
		}
	}
	return 0
}
