//go:build linux

package address

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// lookEvery is how often it is looked at the machine's interfaces, and who serves.
	lookEvery = 250 * time.Millisecond
	// refusedFor is how long an address is left to others after it could not be taken.
	refusedFor = 10 * time.Second
	// writeTimeout bounds the writing of what this gateway says.
	writeTimeout = 2 * time.Second
	// reasonsMax limits the bytes of a gateway's reasons for refusing addresses. All reasons go into one configuration
	// record.
	reasonsMax = 8 << 10
)

// Lock is a named lock that is held.
type Lock interface {
	Lost() <-chan struct{}
	LeaseLeft() time.Duration
	Unlock(ctx context.Context) error
}

// Cluster is what addresses need of the cluster.
type Cluster interface {
	ashlar.DocumentStore
	// Session numbers the session with the masters, in which locks are held.
	Session() ashlar.SessionID
	Lock(ctx context.Context, name string) (Lock, error)
}

// Of returns what addresses need of the cluster that c is a client of.
func Of(c *client.Client) Cluster { return session{c} }

type session struct{ *client.Client }

func (s session) Lock(ctx context.Context, name string) (Lock, error) {
	l, err := s.Client.Lock(ctx, name, client.EX)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// Config is what the service of a gateway is started with.
type Config struct {
	Name    string // of the gateway
	Cluster Cluster
	// Gateways returns those that answer and are to serve, and those of them that have for a
	// while; ok is false while that is not known.
	Gateways func() (willing, stable []string, ok bool)
	// Grace is the time from the end of a session's lease until the masters expire the session.
	Grace  time.Duration
	Logger *slog.Logger
	// Dir is where directories with the administrator's programs are; "": there are none.
	Dir string
	// Services tell, by name, whether what the gateway serves works.
	Services map[string]Check
	// SMB, unless it is nil, tells whether the gateway is to serve that, and whether it does. That counts at once.
	SMB func() (enabled, serves bool)
	// Machine stands in for the kernel, unless it is nil.
	Machine Machine
}

// Service holds the floating addresses that the plan assigns to this gateway.
type Service struct {
	conf     Config
	machine  Machine
	watchdog watchdog
	servers  servers
	checks   checks // of the administrator
	services checks // of Config.Services
	hooks    string // directory
	cancel   context.CancelFunc
	ended    chan struct{}
	// arrivals has a channel for each address that is here: see came.
	arrivals sync.Map

	mu          sync.Mutex // guards what follows
	all         *Table
	has         map[netip.Addr]state.AddressClaim
	refused     map[netip.Addr]refusal
	expired     map[netip.Addr]state.AddressExpiry
	released    map[netip.Addr]time.Time // when its last owner was heard to have removed it
	connections map[netip.Addr]int       // how many those have that are here
	leaving     bool
	changed     chan struct{} // closed when any of it changes
}

// refusal is why an address could not be taken.
type refusal struct {
	why   string
	until time.Time
}

// Start starts the service.
func Start(conf Config) *Service {
	s := &Service{
		conf: conf, machine: conf.Machine, ended: make(chan struct{}),
		has: map[netip.Addr]state.AddressClaim{}, refused: map[netip.Addr]refusal{}, changed: make(chan struct{}),
		expired: map[netip.Addr]state.AddressExpiry{}, connections: map[netip.Addr]int{}, services: checks{own: conf.Services},
		released: map[netip.Addr]time.Time{}, servers: servers{all: map[*server]bool{}, here: map[netip.Addr]context.Context{}},
	}
	if conf.Dir != "" {
		s.checks.dir, s.hooks = filepath.Join(conf.Dir, checksDir), filepath.Join(conf.Dir, hooksDir)
	}
	if s.machine == nil {
		s.machine = &kernel{watchdog: &s.watchdog, log: conf.Logger}
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	go s.run(ctx)
	return s
}

// Stop gives all addresses to others and returns when that is done, or ctx ends.
func (s *Service) Stop(ctx context.Context) error {
	s.mu.Lock()
	s.leaving = true
	s.mu.Unlock()
	say := func() {
		if v := s.view(); v != nil && len(v.List) > 0 {
			s.write(ctx, v.Nodes[s.conf.Name]) // or others find out that it is gone
		}
	}
	say()
	s.cancel()
	select {
	case <-s.ended:
		say() // that they are removed
		return nil
	case <-ctx.Done():
		return ashlar.E("release the floating addresses of gateway", ashlar.Timeout, s.conf.Name, ctx.Err())
	}
}

func (s *Service) run(ctx context.Context) {
	defer close(s.ended)
	var tasks sync.WaitGroup
	words := make(chan state.AddressNode, 1)
	tasks.Go(func() { s.checks.run(ctx, s.needed, s.next) })
	tasks.Go(func() { s.services.run(ctx, s.needed, s.next) })
	tasks.Go(func() { s.follow(ctx) })
	tasks.Go(func() { s.speak(ctx, words) })
	s.serve(ctx, &tasks, words)
	tasks.Wait()
	if err := s.machine.Close(); err != nil {
		s.conf.Logger.Warn("cannot stop the floating address watchdog cleanly", "err", err)
	}
}

// needed tells whether there are floating addresses.
func (s *Service) needed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all != nil && len(s.all.List) > 0
}

// follow reads the configuration records whenever they change.
func (s *Service) follow(ctx context.Context) {
	for revision := uint64(0); ctx.Err() == nil; {
		all, err := ReadTable(ctx, s.conf.Cluster)
		if err == nil {
			s.mu.Lock()
			s.noteReleases(all)
			s.all = all
			s.change()
			s.mu.Unlock()
			err = s.arrive(ctx, all)
		}
		if err == nil {
			revision, err = s.conf.Cluster.WatchDocuments(ctx, state.AddressDocuments, all.Revision)
		}
		if err != nil && ctx.Err() == nil {
			s.conf.Logger.Warn("cannot read the floating address configuration from the masters; retrying", "err", err, "revision", revision)
			clock.Sleep(ctx, clock.Real, againAfter)
		}
	}
}

// serve runs a candidate for each address that this gateway should hold now or next. It sends the gateway's reports to
// words.
func (s *Service) serve(ctx context.Context, tasks *sync.WaitGroup, words chan state.AddressNode) {
	candidates := map[admin.Address]*candidate{}
	ended := make(chan admin.Address)
	defer func() {
		for len(candidates) > 0 {
			delete(candidates, <-ended)
		}
	}()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for spoken := false; ; {
		changed := s.next()
		if v := s.view(); v != nil {
			plan := v.Plan()
			here := v.here(s.conf.Name, plan)
			me := v.Nodes[s.conf.Name]
			for a, o := range candidates {
				o.faulty.Store(whyNot(&me, a.Net.Addr()) != "" || me.Ailing != "")
				if here[a] {
					o.unwanted = time.Time{}
				} else if !o.lingers(v, plan[a.Net.Addr()].Node) {
					o.cancel()
				}
			}
			for a := range here {
				if candidates[a] != nil {
					continue
				}
				sctx, cancel := context.WithCancel(ctx)
				o := &candidate{Service: s, a: a, cancel: cancel}
				candidates[a] = o
				tasks.Go(func() {
					o.run(sctx)
					ended <- a
				})
			}
			select {
			case <-words: // they are old
			default:
			}
			if spoken = spoken || len(v.List) > 0; spoken { // also that it has the last one no more
				me.Awaits = v.awaits(s.conf.Name, plan)
				words <- me
			}
		}
		look := tick.C
		if !s.needed() {
			look = nil // a gateway without floating addresses is not woken for them
		}
		select {
		case <-changed:
		case <-look:
		case a := <-ended:
			candidates[a].cancel()
			delete(candidates, a)
		case <-ctx.Done():
			return
		}
	}
}

// here lists the addresses that a gateway should have, or is to have next.
func (v *View) here(name string, plan map[netip.Addr]Place) map[admin.Address]bool {
	out := map[admin.Address]bool{}
	for _, a := range v.List {
		if p := plan[a.Net.Addr()]; p.Node == name || p.Heir == name {
			out[admin.Address{Net: a.Net, Interface: a.Interface, Routed: a.Routed}] = true // the rest says where, not what
		}
	}
	return out
}

// view returns what this gateway knows, nil if that is too little to go by.
func (s *Service) view() *View {
	willing, stable, ok := s.conf.Gateways()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !ok || s.all == nil {
		return nil
	}
	me := state.AddressNode{Session: uint64(s.conf.Cluster.Session()), Has: maps.Clone(s.has), Unable: map[netip.Addr]string{}}
	maps.DeleteFunc(s.expired, func(addr netip.Addr, _ state.AddressExpiry) bool { return s.all.Find(addr) == nil })
	me.Ailing, me.Spare, me.Expired = s.services.failed(), s.spare(), maps.Clone(s.expired)
	if s.conf.SMB != nil {
		var serves bool
		if me.SMB, serves = s.conf.SMB(); me.SMB && !serves {
			me.Ailing = cmp.Or(me.Ailing, "SMB is not running")
		}
	}
	if me.Failed = s.checks.failed(); s.leaving {
		me.Failed = "the gateway is stopping"
	}
	unable, bytesLeft := s.machine.Unable(s.all.List), reasonsMax
	for _, a := range s.all.List {
		addr := a.Net.Addr()
		why := unable[addr]
		if r := s.refused[addr]; time.Now().Before(r.until) {
			why = r.why
		}
		if why == "" || me.Failed != "" {
			continue
		}
		if bytesLeft -= len(why); bytesLeft < 0 {
			why = "cannot take the address"
		}
		me.Unable[addr] = why
	}
	all := *s.all
	all.Nodes = maps.Clone(all.Nodes)
	all.Nodes[s.conf.Name] = me
	return &View{Table: &all, Willing: willing, Stable: stable}
}

// speak writes what this gateway has and can not have, whenever that is new.
func (s *Service) speak(ctx context.Context, words <-chan state.AddressNode) {
	for said := (state.AddressNode{}); ; {
		select {
		case now := <-words:
			if reflect.DeepEqual(now, said) {
				continue
			}
			if said = now; !s.write(ctx, now) {
				said = state.AddressNode{} // unknown: a write that failed may have been applied
			}
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) write(ctx context.Context, n state.AddressNode) bool {
	if n.Session == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	err := state.PutAddressNode(ctx, s.conf.Cluster, s.conf.Name, n)
	if err != nil && ctx.Err() == nil {
		s.conf.Logger.Warn("cannot publish this gateway's floating address status", "err", err)
	}
	return err == nil
}

// mine tells whether an address should be here, whose lock this gateway has.
func (s *Service) mine(a *admin.Address) bool {
	v := s.view()
	if v == nil {
		return false
	}
	addr := a.Net.Addr()
	for name, n := range v.Nodes {
		n.Has, n.Unable = maps.Clone(n.Has), maps.Clone(n.Unable)
		if _, has := n.Has[addr]; has { // no more, as it has lost the lock
			delete(n.Has, addr)
			if n.Unable == nil {
				n.Unable = map[netip.Addr]string{}
			}
			n.Unable[addr] = "the gateway's lock on the address expired"
		}
		if name == s.conf.Name {
			n.Has = map[netip.Addr]state.AddressClaim{addr: {Epoch: v.Epoch(addr) + 1}}
			delete(n.Unable, addr)
			n.Failed = ""
		}
		v.Nodes[name] = n
	}
	return v.Find(addr) != nil && v.Plan()[addr].Node == s.conf.Name
}

// set notes that this gateway has an address, or has it no more.
func (s *Service) set(a *admin.Address, has bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if has {
		s.has[a.Net.Addr()] = state.AddressClaim{Epoch: s.all.Epoch(a.Net.Addr()) + 1, Since: time.Now().Unix()}
	} else {
		delete(s.has, a.Net.Addr())
		delete(s.connections, a.Net.Addr())
	}
	s.change()
}

// refuse leaves an address to others for a while.
func (s *Service) refuse(a *admin.Address, why string) {
	s.conf.Logger.Warn("cannot take a floating address; leaving it to other gateways for now", "address", a.Net, "interface", a.Interface, "err", why)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused[a.Net.Addr()] = refusal{why, time.Now().Add(refusedFor)}
	s.change()
}

// change wakes whoever waits for a change. mu must be held.
func (s *Service) change() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// next is closed at the next change.
func (s *Service) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// List tells where all addresses are as far as this gateway knows.
func (s *Service) List(ctx context.Context) ([]Status, error) {
	v := s.view()
	if v == nil {
		return nil, ashlar.E("list addresses", ashlar.NotReady, s.conf.Name, nil)
	}
	return v.Describe(ctx, s.conf.Cluster)
}
