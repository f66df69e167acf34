// Package service runs the S3 server of a gateway. It opens a session and the ports only while the
// cluster has a bucket or an S3 key, follows the floating addresses, applies the lifecycle rules,
// and reports the gateway's endpoints and problems to the masters.
package service

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/lifecycle"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
)

const (
	// retryInterval is the pause after a failed request, and between the attempts to open a port.
	retryInterval = 2 * time.Second
	// closeTimeout bounds the end of the session.
	closeTimeout = time.Second
)

// Network opens listeners on a machine that takes over floating addresses. address.Service
// implements it.
type Network interface {
	Listen(ctx context.Context, addr string) (net.Listener, error)
	// At calls listen for each floating address before it arrives. The context of the call ends
	// when the address has left.
	At(ctx context.Context, listen func(context.Context, netip.Addr))
}

// Config configures the S3 service of a gateway. Only Domains and Meter are optional.
type Config struct {
	Name string // of the gateway
	// Host is the name or address at which clients reach the gateway if it listens on all addresses.
	Host string
	// HTTP and HTTPS are the listen addresses. An empty address turns the protocol off.
	HTTP, HTTPS string
	// Certificate is called for each TLS connection.
	Certificate func() (*tls.Certificate, error)
	// OwnCertificate is reported as in state.S3Gateway.
	OwnCertificate bool
	// Domains are the names under which BUCKET.NAME addresses a bucket, besides the DNS zones.
	Domains     []string
	Connections int           // see s3.Config
	Secret      func() []byte // see s3.Config
	Cluster     ashlar.ClusterID
	Documents   ashlar.DocumentStore
	// Dial opens the session for S3. It is called when there is first something to serve.
	Dial   func(context.Context) (*bucket.Store, error)
	Logger *slog.Logger
	Meter  *meter.Node
}

// Service is the S3 service of a gateway.
type Service struct {
	conf    Config
	changed chan struct{} // wakes Run

	// The state of the configuration records. A pointer is nil until they have been read.
	hasBuckets, hasKeys atomic.Pointer[bool]
	domains             atomic.Pointer[[]string]

	lifecycle atomic.Pointer[string] // the failure of the last pass of the lifecycle rules, or nil
	status    atomic.Pointer[status] // nil until Run has first acted on the records

	// These fields belong to Run.
	store    *bucket.Store
	server   *s3.Server
	ports    []*port
	tasks    sync.WaitGroup
	reported *state.S3Gateway // nil if the stored report is unknown
}

// status is the result of one pass of Run.
type status struct {
	server  *s3.Server // nil if the gateway does not serve S3
	problem error
}

// New returns a service that does nothing until Run is called.
func New(conf Config) *Service {
	s := &Service{conf: conf, changed: make(chan struct{}, 1)}
	s.domains.Store(&conf.Domains)
	for _, p := range []*port{{scheme: "http", addr: conf.HTTP}, {scheme: "https", addr: conf.HTTPS}} {
		if p.addr != "" {
			s.ports = append(s.ports, p)
		}
	}
	return s
}

// InUse reports whether the cluster has a bucket or an S3 key.
func (s *Service) InUse() bool { return isTrue(&s.hasBuckets) || isTrue(&s.hasKeys) }

func isTrue(p *atomic.Pointer[bool]) bool {
	v := p.Load()
	return v != nil && *v
}

// Started reports whether the service has tried to open its ports, or knows that it needs none.
// A gateway should take no floating address before that.
func (s *Service) Started() bool { return s.status.Load() != nil }

// Check is the health check for floating addresses. It never fails in a cluster without buckets,
// where moving an address would only disturb the clients of other protocols.
func (s *Service) Check(ctx context.Context) error {
	st := s.status.Load()
	switch {
	case st == nil || !isTrue(&s.hasBuckets):
		return nil
	case st.problem != nil || st.server == nil:
		return st.problem
	}
	return st.server.Check(ctx)
}

// Run serves S3 on the network until ctx ends.
func (s *Service) Run(ctx context.Context, network Network) {
	defer s.close()
	s.tasks.Go(func() { s.follow(ctx, admin.BucketDocuments, noteAny(&s.hasBuckets)) })
	s.tasks.Go(func() { s.follow(ctx, admin.S3KeyDocuments, noteAny(&s.hasKeys)) })
	s.tasks.Go(func() { s.follow(ctx, admin.ZoneDocuments, s.noteZones) })
	for {
		var again <-chan time.Time
		if s.hasBuckets.Load() != nil && s.hasKeys.Load() != nil {
			report := s.update(ctx, network)
			if !s.publish(ctx, report) || s.InUse() { // the certificate may fail at any time
				again = time.After(retryInterval)
			}
		}
		select {
		case <-s.changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// follow passes the documents with a prefix to note whenever they change.
func (s *Service) follow(ctx context.Context, prefix string, note func([]ashlar.Document)) {
	for ctx.Err() == nil {
		docs, revision, err := s.conf.Documents.Documents(ctx, prefix)
		if err == nil {
			note(docs)
			s.wake()
			_, err = s.conf.Documents.WatchDocuments(ctx, prefix, revision)
		}
		if err != nil && ctx.Err() == nil {
			s.conf.Logger.Warn("s3: cannot read the configuration from the masters; retrying", "records", prefix, "err", err)
			clock.Sleep(ctx, clock.Real, retryInterval)
		}
	}
}

// noteAny returns a function that records whether any document exists.
func noteAny(exist *atomic.Pointer[bool]) func([]ashlar.Document) {
	return func(docs []ashlar.Document) { exist.Store(new(len(docs) > 0)) }
}

func (s *Service) noteZones(zones []ashlar.Document) {
	domains := slices.Clone(s.conf.Domains)
	for _, d := range zones {
		domains = append(domains, strings.TrimPrefix(d.Name, admin.ZoneDocuments))
	}
	s.domains.Store(&domains)
}

// update opens or closes the ports as the records require, and returns the gateway's report.
func (s *Service) update(ctx context.Context, network Network) (report state.S3Gateway) {
	if !s.InUse() || len(s.ports) == 0 {
		for _, p := range s.ports {
			s.closePort(p)
		}
		s.status.Store(&status{})
		return report
	}
	var problems []string
	if err := s.connect(ctx); err != nil {
		problems = append(problems, fmt.Sprintf("cannot open a session with the masters: %v", err))
	} else {
		report.Endpoints, problems = s.openPorts(ctx, network)
		report.OwnCertificate = s.conf.OwnCertificate
	}
	if failure := s.lifecycle.Load(); failure != nil {
		report.Lifecycle = *failure
	}
	st := &status{server: s.server}
	if report.Problem = strings.Join(problems, "; "); report.Problem != "" {
		st.problem = errors.New(report.Problem)
	}
	if was := s.status.Swap(st); st.problem != nil && ctx.Err() == nil && (was == nil || was.problem == nil || was.problem.Error() != report.Problem) {
		s.conf.Logger.Warn("s3: this gateway cannot serve all clients; retrying", "err", st.problem)
	}
	return report
}

// connect opens the session, creates the server and starts the lifecycle rules, unless that is done.
func (s *Service) connect(ctx context.Context) (err error) {
	if s.store != nil {
		return nil
	}
	if s.store, err = s.conf.Dial(ctx); err != nil {
		return err
	}
	s.server = s3.New(s3.Config{
		Store: s.store, Cluster: s.conf.Cluster, Secret: s.conf.Secret, Logger: s.conf.Logger, Meter: s.conf.Meter, Connections: s.conf.Connections,
		Domains: func() []string { return *s.domains.Load() },
		TLS: &tls.Config{
			MinVersion:     tls.VersionTLS12,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.conf.Certificate() },
		},
	})
	rules := lifecycle.Options{Store: s.store, Gateway: s.conf.Name, Logger: s.conf.Logger, Report: s.noteLifecycle}
	s.tasks.Go(func() { lifecycle.Run(ctx, rules) })
	return nil
}

func (s *Service) noteLifecycle(err error) {
	var failure *string
	if err != nil {
		failure = new(err.Error())
	}
	s.lifecycle.Store(failure)
	s.wake()
}

// publish stores the gateway's report if it has changed. It returns false if that fails.
func (s *Service) publish(ctx context.Context, report state.S3Gateway) bool {
	if s.reported != nil && reflect.DeepEqual(*s.reported, report) {
		return true
	}
	s.reported = nil
	ctx, cancel := context.WithTimeout(ctx, retryInterval)
	defer cancel()
	if err := state.PutS3Gateway(ctx, s.conf.Documents, s.conf.Name, report); err != nil {
		s.conf.Logger.Debug("s3: cannot publish the status of this gateway; retrying", "err", err)
		return false
	}
	s.reported = &report
	return true
}

// close waits for the tasks, whose context has ended, and ends the session.
func (s *Service) close() {
	s.tasks.Wait()
	if s.store == nil {
		return
	}
	s.server.Close()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = s.store.Close(ctx) // otherwise the masters expire the session
}
