//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// againAfter is how long after a failure something is tried again.
	againAfter = 2 * time.Second
	// problemMax is how many characters a gateway says of what is wrong.
	problemMax = 600
)

// Cluster is what SMB needs of the cluster.
type Cluster interface {
	ashlar.DocumentStore
	Session() ashlar.SessionID
	Lock(ctx context.Context, name string, mode client.LockMode) (*client.Lock, error)
	TryLock(ctx context.Context, name string, mode client.LockMode) (*client.Lock, error)
}

// Service runs Samba while the gateway is to serve SMB.
type Service struct {
	node    *config.Serve
	secret  func() []byte
	cluster Cluster
	log     *slog.Logger
	cancel  context.CancelFunc
	ended   chan struct{}

	wanted  atomic.Pointer[admin.SMB]
	changed chan struct{}                    // wanted has
	state   atomic.Pointer[state.SMBGateway] // nil while it is not to serve
	news    chan struct{}                    // of state
}

// Start starts the service of a node that is a gateway. secret returns the cluster's secrets.
func Start(node *config.Serve, secret func() []byte, cluster Cluster, log *slog.Logger) *Service {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Service{
		node: node, secret: secret, cluster: cluster, log: log, cancel: cancel,
		ended: make(chan struct{}), changed: make(chan struct{}, 1), news: make(chan struct{}, 1),
	}
	go func() {
		defer close(s.ended)
		var tasks sync.WaitGroup
		tasks.Go(func() { s.follow(ctx) })
		tasks.Go(func() { s.speak(ctx) })
		s.run(ctx)
		tasks.Wait()
	}()
	return s
}

// Stop has the service end.
func (s *Service) Stop() { s.cancel() }

// Wait returns when it has, or ctx ends.
func (s *Service) Wait(ctx context.Context) {
	select {
	case <-s.ended:
	case <-ctx.Done():
	}
}

// Known tells whether State can be gone by yet.
func (s *Service) Known() bool { return s.wanted.Load() != nil }

// State tells whether the gateway is to serve SMB, and whether it does.
func (s *Service) State() (enabled, serves bool) {
	h := s.state.Load()
	return s.enabled(), h != nil && h.Serves
}

func (s *Service) enabled() bool {
	if !s.Known() {
		return false
	}
	if own := s.node.Gateway.SMB; own != nil {
		return *own
	}
	return s.wanted.Load().Server.Enabled
}

// run runs one instance after the other.
func (s *Service) run(ctx context.Context) {
	for ctx.Err() == nil {
		var again <-chan time.Time
		if s.enabled() {
			if s.state.Load() == nil {
				s.say(state.SMBGateway{}, nil)
			}
			in := newInstance(s)
			if err := in.run(ctx); ctx.Err() == nil {
				s.say(state.SMBGateway{SambaVersion: in.build.Version}, err)
			}
			in.stop()
			again = time.After(againAfter)
		}
		if s.Known() && !s.enabled() {
			s.state.Store(nil)
			wake(s.news)
		}
		select {
		case <-again:
		case <-s.changed:
		case <-ctx.Done():
		}
	}
}

// follow reads the configuration records whenever they change.
func (s *Service) follow(ctx context.Context) {
	for ctx.Err() == nil {
		all, err := admin.ReadSMB(ctx, s.cluster)
		if err == nil {
			s.wanted.Store(all)
			wake(s.changed)
			_, err = s.cluster.WatchDocuments(ctx, admin.SMBDocuments, all.Revision)
		} else if errors.Is(err, ashlar.Corrupt) || errors.Is(err, ashlar.Invalid) {
			s.wanted.CompareAndSwap(nil, new(admin.SMB)) // floating addresses are not to wait for that
		}
		s.backOff(ctx, err)
	}
}

func (s *Service) backOff(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	s.log.Warn("cannot exchange SMB configuration or status with the masters; retrying", "err", err)
	clock.Sleep(ctx, clock.Real, againAfter)
}

// say records the status of the instance.
func (s *Service) say(h state.SMBGateway, problem error) {
	if h.Gateway = s.node.Name; problem != nil && !errors.Is(problem, errOutdated) {
		h.Problem = fmt.Sprintf("%.*s", problemMax, strings.ReplaceAll(problem.Error(), "\n", "; "))
	}
	if was := s.state.Swap(&h); !reflect.DeepEqual(was, &h) {
		s.log.Info("SMB status changed", "serves", h.Serves, "problem", h.Problem)
		wake(s.news)
	}
}

// speak publishes the status to the cluster, so that the instance need not wait for the masters.
func (s *Service) speak(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-s.news:
		case <-ctx.Done():
			return
		}
		var err error
		if h := s.state.Load(); h != nil {
			err = state.PutSMBGateway(ctx, s.cluster, *h)
		} else {
			err = state.RemoveSMBGateway(ctx, s.cluster, s.node.Name)
		}
		if err != nil && !errors.Is(err, ashlar.NotExist) {
			s.backOff(ctx, err)
			wake(s.news)
		}
	}
}

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
