package dns

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// lookEvery is how often connections are counted, and what has failed is tried again.
const lookEvery = time.Second

// Addresses are the floating ones of a gateway: an address.Service, or a stand-in for tests.
type Addresses interface {
	List(ctx context.Context) ([]address.Status, error)
	At(ctx context.Context, listen func(context.Context, netip.Addr))
	Listen(ctx context.Context, addr string) (net.Listener, error)
	ListenPacket(ctx context.Context, addr string) (net.PacketConn, error)
}

// Config is what a gateway answers by.
type Config struct {
	Name      string // of the gateway
	Documents ashlar.DocumentStore
	Addresses Addresses
	// ServesS3 reports whether the cluster serves S3, so that BUCKET.ZONE must resolve. It may be nil.
	ServesS3 func() bool
	Logger   *slog.Logger
}

// service is Run.
type service struct {
	Config
	authority authority
	acceptor  *socket.Acceptor
	log       *socket.Log
	load      load
	tasks     sync.WaitGroup

	mu    sync.Mutex
	zones []admin.Zone // that authority knows
	posts []*post
}

// post is a floating address that is here.
type post struct {
	ctx  context.Context // ends when it has gone
	addr netip.Addr
	stop context.CancelFunc // nil while it is not listened at
}

// Run answers for all zones until ctx ends. While there are none it listens nowhere.
func Run(ctx context.Context, conf Config) {
	s := &service{Config: conf, authority: authority{balancers: newBalancers(), servesS3: conf.ServesS3}, log: socket.NewLog(conf.Logger)}
	s.acceptor = socket.NewAcceptor(0, connectionsMax, s.log)
	defer s.tasks.Wait()
	s.Addresses.At(ctx, func(ctx context.Context, addr netip.Addr) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.posts = append(s.posts, &post{ctx: ctx, addr: addr})
		s.staff()
	})
	for ctx.Err() == nil {
		if err := s.follow(ctx); err != nil {
			s.complain(ctx, err)
			clock.Sleep(ctx, clock.Real, lookEvery)
		}
	}
}

// follow answers for the zones there are until they change.
func (s *service) follow(ctx context.Context) error {
	zones, revision, err := admin.ReadZones(ctx, s.Documents)
	if err != nil {
		return err
	}
	changed := make(chan error, 1)
	go func() {
		_, err := s.Documents.WatchDocuments(ctx, admin.ZoneDocuments, revision)
		changed <- err
	}()
	for {
		s.complain(ctx, s.look(ctx, zones, revision))
		var again <-chan time.Time
		if len(zones) > 0 {
			s.complain(ctx, s.load.report(ctx, s.Documents, s.Name))
			again = time.After(lookEvery)
		}
		select {
		case err := <-changed:
			return err
		case <-again:
		}
	}
}

// look finds out what to answer: also where no server is, since one may come at any moment. If that
// fails what was known holds, which is no worse than stale: the addresses float.
func (s *service) look(ctx context.Context, zones []admin.Zone, revision uint64) error {
	if len(zones) > 0 {
		all, err := s.Addresses.List(ctx)
		loads, lerr := state.GatewayLoads(ctx, s.Documents)
		if err := errors.Join(err, lerr); err != nil {
			return err
		}
		s.authority.set(zones, revision, all, loads)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.zones = zones
	s.staff()
	return nil
}

// staff listens at the addresses here that are servers of a zone, and at no others. mu must be held.
func (s *service) staff() {
	s.posts = slices.DeleteFunc(s.posts, func(p *post) bool { return p.ctx.Err() != nil })
	for _, p := range s.posts {
		wanted := slices.ContainsFunc(s.zones, func(z admin.Zone) bool { return slices.Contains(z.Servers, p.addr) })
		if wanted && p.stop == nil {
			var ctx context.Context
			ctx, p.stop = context.WithCancel(p.ctx)
			err := s.listen(ctx, p.addr)
			s.complain(ctx, err)
			wanted = err == nil
		}
		if !wanted && p.stop != nil {
			p.stop()
			p.stop = nil
		}
	}
}

func (s *service) complain(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.log.Warn("dns: part of the gateway's DNS service failed; some queries may get no answer or an outdated one", "err", err)
	}
}
