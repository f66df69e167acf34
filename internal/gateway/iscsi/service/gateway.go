package service

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// againAfter is the pause after something failed that is tried again: the
	// cluster does not answer, an image is not there, an address is taken.
	againAfter = time.Second
	// pingEvery is how long an initiator may be idle before it gets a keep-alive ping. Together with the kernel's
	// timeout for an acknowledgement, a broken connection and its commands end within 4.5 s. That is before most
	// initiators resend a command on another path, where it would have to wait for the original.
	pingEvery = time.Second
	// handOverMax is how long a gateway that is stopped waits for others to have its
	// images, and logoutMax for initiators to log out.
	handOverMax = 2 * time.Second
	logoutMax   = time.Second
	// drainMax is how long initiators have to log out of a gateway that is drained.
	drainMax = 10 * time.Second
)

// Gateway is a running gateway.
type Gateway struct {
	conf   Config
	cancel context.CancelFunc
	ended  chan struct{}
	// powered: it was found out whether this process is the first gateway.
	powered bool

	// now is the state of the current incarnation. It is nil between two incarnations.
	now atomic.Pointer[serving]
	// nodeIP is the IP address in conf.Addr. It is nil unless a portal listens on all addresses.
	nodeIP atomic.Pointer[netip.Addr]

	mu      sync.Mutex
	portals *portals
}

// Start starts a gateway, which serves as soon as it can.
func Start(conf Config) *Gateway {
	if conf.Clock == nil {
		conf.Clock = clock.Real
	}
	if conf.Listen == nil {
		conf.Listen = listenTCP
	}
	ctx, cancel := context.WithCancel(context.Background())
	g := &Gateway{conf: conf, cancel: cancel, ended: make(chan struct{})}
	go g.run(ctx)
	return g
}

// Stop gives all images to other gateways, asks initiators to log out, closes what is
// left and returns when that is done, or ctx ends.
func (g *Gateway) Stop(ctx context.Context) error {
	if s := g.now.Load(); s != nil {
		g.leave(ctx, s)
	}
	g.cancel()
	select {
	case <-g.ended:
		return nil
	case <-ctx.Done():
		return ashlar.E("stop gateway", ashlar.Timeout, g.conf.Name, ctx.Err())
	}
}

// run runs one incarnation after the other. Each starts with a new server without connections.
func (g *Gateway) run(ctx context.Context) {
	defer close(g.ended)
	for ctx.Err() == nil {
		if err := g.runIncarnation(ctx); err != nil && ctx.Err() == nil {
			g.conf.Logger.Warn("the iSCSI service failed and is restarting", "err", err)
			clock.Sleep(ctx, clock.Real, againAfter)
		}
	}
}

// runIncarnation serves until the lease from the masters expires.
func (g *Gateway) runIncarnation(ctx context.Context) error {
	next, err := g.powerOn(ctx)
	if err != nil {
		return err
	}
	lost, release, err := g.conf.Cluster.Own(ctx, g.conf.Name)
	next() // who starts now finds this one
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-lost:
			cancel()
		case <-ctx.Done():
		}
	}()
	port, err := state.GatewayPort(ctx, g.conf.Cluster, g.conf.Name)
	if err != nil {
		return err
	}
	view := newClusterView(&g.conf, g.conf.Cluster.Incarnation(), port)
	server := iscsi.NewServer(directory{g}, iscsi.Options{
		Log: g.conf.Logger, Meter: g.conf.Meter, Valid: view.valid, PingEvery: pingEvery, Handles: port, SessionsMax: g.conf.Sessions,
		MaxConnections: uint32(g.conf.Connections), ErrorRecoveryLevel: uint32(g.conf.Recovery),
	})
	s := newServing(ctx, g.conf, server, view)
	p := newPortals(ctx, server, &g.conf)
	g.mu.Lock()
	g.portals = p
	g.mu.Unlock()
	var tasks sync.WaitGroup
	defer func() {
		cancel()
		p.close()
		server.Close() // every command has ended when it returns
		g.now.Store(nil)
		s.close()
		tasks.Wait()
		p.leaving.Wait()
	}()
	return g.serve(ctx, s, &tasks)
}

// serve has what is configured be served, from one change to the next.
func (g *Gateway) serve(ctx context.Context, s *serving, tasks *sync.WaitGroup) error {
	if err := g.announce(ctx, s.view); err != nil {
		return err
	}
	if err := s.view.run(ctx, tasks); err != nil {
		return err
	}
	tasks.Go(func() { s.regroup(ctx) })
	tasks.Go(func() { s.followDrives(ctx) })
	tasks.Go(func() { g.drain(ctx, s) })
	all, revision, err := g.conf.Store.Watch(ctx, 0)
	if err != nil {
		return err
	}
	g.now.Store(s) // others may greet it
	s.apply(ctx, all)
	g.openPortals(s, all)
	if err := g.announce(ctx, s.view); err != nil {
		return err
	}
	g.conf.Logger.Info("iSCSI service started", "targets", len(all.List), "port", s.view.port, "portals", g.listening())
	tasks.Go(func() { s.reportMissingSources(ctx) })
	for {
		wctx, cancel := ctx, context.CancelFunc(func() {})
		if s.incomplete() || g.currentPortals().lacking() {
			wctx, cancel = context.WithTimeout(ctx, againAfter)
		}
		next, at, err := g.conf.Store.Watch(wctx, revision)
		late := wctx.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case late:
			next = all // what was missing may be there
		case err != nil:
			return err
		default:
			revision = at
		}
		all = next
		s.apply(ctx, all)
		g.openPortals(s, all)
		if err := g.announce(ctx, s.view); err != nil {
			return err
		}
	}
}

// openPortals listens where the gateway should. If it is to serve nobody that is nowhere,
// unless there are targets whose initiators it sends to other gateways.
func (g *Gateway) openPortals(s *serving, all *admin.Targets) {
	spread := func(t *admin.Target) bool { return t.Spread }
	if s.view.closed() && (len(s.view.others()) == 0 || !slices.ContainsFunc(all.List, spread)) {
		g.currentPortals().close()
		return
	}
	g.currentPortals().set(g.addresses(all))
}

// drain closes the portals, or sends who comes elsewhere, and asks initiators to log out
// when an administrator wants the gateway to serve nobody, and opens them when he wants it
// to again.
func (g *Gateway) drain(ctx context.Context, s *serving) {
	for was := s.view.drained(); ctx.Err() == nil; {
		next, now := s.view.next(), s.view.drained()
		if now != was {
			was = now
			if _, all, err := (directory{g}).config(); err == nil {
				g.openPortals(s, all)
			}
			if now {
				lctx, cancel := context.WithTimeout(ctx, drainMax)
				s.server.Empty(lctx, nil)
				cancel()
			}
			continue
		}
		select {
		case <-next:
		case <-ctx.Done():
		}
	}
}

// leave closes the portals for good, or sends who comes elsewhere, has the others take the
// images and asks initiators to log out.
func (g *Gateway) leave(ctx context.Context, s *serving) {
	err := admin.ChangeGateway(ctx, s.docs, s.conf.Name, func(g *admin.Gateway) { g.Away = true })
	if err != nil {
		s.conf.Logger.Warn("cannot notify the other gateways that this gateway is stopping; its images will fail over without a handover", "err", err)
		return
	}
	s.view.leave()
	if _, all, err := (directory{g}).config(); err == nil {
		g.openPortals(s, all)
	}
	hctx, cancel := context.WithTimeout(ctx, handOverMax)
	defer cancel()
	for hctx.Err() == nil && s.hasImages() && len(s.view.others()) > 0 {
		clock.Sleep(hctx, clock.Real, lookAgain)
	}
	lctx, done := context.WithTimeout(ctx, logoutMax)
	defer done()
	s.server.Empty(lctx, nil)
}

// Willing returns the gateways that answer and are to serve, and those of them that have for
// a while; ok is false if this one does not know.
func (g *Gateway) Willing() (willing, stable []string, ok bool) {
	s := g.now.Load()
	if s == nil {
		return nil, nil, false
	}
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	return s.view.willing(false), s.view.willing(true), true
}

func (g *Gateway) currentPortals() *portals {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.portals
}

// addresses are all that the gateway should listen at.
func (g *Gateway) addresses(all *admin.Targets) []string {
	out := append([]string(nil), g.conf.Portals...)
	for _, p := range all.Portals {
		out = append(out, p.Addr)
	}
	return out
}
