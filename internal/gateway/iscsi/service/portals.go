package service

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// portals are the addresses at which a server listens. One that can not be had is
// tried again and again: it may be that of another machine, and come here.
type portals struct {
	ctx    context.Context
	server *iscsi.Server
	listen func(ctx context.Context, addr string) (net.Listener, error)
	log    *slog.Logger
	fixed  []string // the portals of the configuration file

	leaving sync.WaitGroup // initiators that came by portals which are gone

	mu   sync.Mutex
	each map[string]*portal
}

type portal struct {
	cancel context.CancelFunc
	open   bool         // guarded by portals.mu
	last   net.Listener // where it listened last, likewise
	ended  chan struct{}
}

func newPortals(ctx context.Context, s *iscsi.Server, conf *Config) *portals {
	return &portals{ctx: ctx, server: s, listen: conf.Listen, log: conf.Logger, fixed: conf.Portals, each: map[string]*portal{}}
}

// set has the server listen at these addresses and no others. Addresses that are
// new and free are listened at when it returns. Who came by others is asked to log out.
func (p *portals) set(addrs []string) {
	for _, o := range p.change(addrs) {
		if o.last == nil {
			continue
		}
		p.leaving.Go(func() {
			ctx, cancel := context.WithTimeout(p.ctx, drainMax)
			defer cancel()
			p.server.Leave(ctx, o.last)
		})
	}
}

// close stops listening. Existing connections stay open.
func (p *portals) close() { p.change(nil) }

// change is set for the listeners. It returns the portals that are gone.
func (p *portals) change(addrs []string) []*portal {
	p.mu.Lock()
	var gone []*portal
	for addr, o := range p.each {
		if !slices.Contains(addrs, addr) {
			o.cancel()
			gone = append(gone, o)
			delete(p.each, addr)
		}
	}
	var tried []chan struct{}
	for _, addr := range addrs {
		if p.each[addr] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(p.ctx)
		o := &portal{cancel: cancel, ended: make(chan struct{})}
		p.each[addr] = o
		first := make(chan struct{})
		tried = append(tried, first)
		go p.serve(ctx, addr, o, first)
	}
	p.mu.Unlock()
	for _, o := range gone {
		<-o.ended
	}
	for _, first := range tried {
		<-first
	}
	return gone
}

// listenTCP is how portals are opened on a machine.
func listenTCP(ctx context.Context, addr string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", addr)
}

// bind opens a portal. It returns no listener if a configured portal listens on the same port of all
// addresses, because the two would exclude each other. It then only checks that the machine has the address.
func (p *portals) bind(ctx context.Context, addr string) (net.Listener, error) {
	host, port, _ := net.SplitHostPort(addr)
	covers := func(fixed string) bool { return isWildcard(fixed) && strings.HasSuffix(fixed, ":"+port) }
	if isWildcard(addr) || !slices.ContainsFunc(p.fixed, covers) {
		return p.listen(ctx, addr)
	}
	probe, err := p.listen(ctx, net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	return nil, probe.Close()
}

// serve serves one address until ctx ends. first is closed when it was tried
// once.
func (p *portals) serve(ctx context.Context, addr string, o *portal, first chan struct{}) {
	defer close(o.ended)
	said := false
	for ctx.Err() == nil {
		ln, err := p.bind(ctx, addr)
		p.mu.Lock()
		if o.open = err == nil; o.open {
			o.last = ln
		}
		p.mu.Unlock()
		if first != nil {
			close(first)
			first = nil
		}
		if err == nil && ln == nil {
			<-ctx.Done()
		} else if err == nil {
			p.log.Info("iSCSI portal is listening", "addr", addr)
			err = p.server.Serve(ctx, ln)
			p.mu.Lock()
			o.open = false
			p.mu.Unlock()
			said = false
		}
		if ctx.Err() == nil && !said {
			said = true
			p.log.Warn("cannot listen on an iSCSI portal; retrying", "addr", addr, "err", err)
		}
		clock.Sleep(ctx, clock.Real, againAfter)
	}
	if first != nil {
		close(first)
	}
}

// open lists the addresses that are listened at.
func (p *portals) open() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []string
	for addr, o := range p.each {
		if o.open {
			out = append(out, addr)
		}
	}
	slices.Sort(out)
	return out
}

// lacking tells whether an address could not be had yet.
func (p *portals) lacking() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.each {
		if !o.open {
			return true
		}
	}
	return false
}

// Check tells whether initiators find the gateway at the portals of its configuration, if there are
// targets and it is to serve.
func (g *Gateway) Check(context.Context) error {
	s, all, err := directory{g}.config()
	if err != nil || len(all.List) == 0 || s.view.closed() {
		return err
	}
	open := g.currentPortals().open()
	for _, addr := range g.conf.Portals {
		if at, err := netip.ParseAddrPort(addr); err == nil && s.view.tag(at.Addr(), 0) != 0 {
			continue // it floats, and may be elsewhere
		}
		if !slices.Contains(open, addr) {
			return errors.New("cannot listen on " + addr)
		}
	}
	return nil
}
