package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
)

// Limits of connections.
const (
	connectionsMax = 2048 // that have had an authenticated or authorized request
	halfOpenMax    = 1024 // that have had none
	headerBytesMax = 32 << 10

	headerTimeout = 30 * time.Second // for the TLS handshake, and for the headers of a request
	idleTimeout   = 2 * time.Minute  // between requests
	// clientTimeout bounds the wait for the client to send or accept the next bytes of a body.
	clientTimeout = time.Minute
	// clusterTimeout bounds the wait for the cluster. It is below the 60 s after which SDKs give up.
	clusterTimeout = 45 * time.Second
)

// Config is the configuration of a Server.
type Config struct {
	Store *bucket.Store
	// Cluster is sent in every response, so that a backup job recognizes its own cluster at any address.
	Cluster ashlar.ClusterID
	// Secret returns the cluster's secrets, which decrypt the secrets of S3 keys.
	Secret func() []byte
	Clock  clock.Clock  // nil means clock.Real
	Logger *slog.Logger // may be nil
	Meter  *meter.Node  // may be nil
	// TLS is the configuration for ServeTLS.
	TLS *tls.Config
	// Domains returns the host names under which BUCKET.NAME addresses a bucket, besides "localhost".
	// It is called for every request. It may be nil.
	Domains func() []string
	// Connections, unless 0, lowers the limit of connections. Half as many more may be half-open.
	Connections int
}

// Server is an S3 server. Its methods may be called concurrently.
type Server struct {
	conf     Config
	log      *socket.Log
	acceptor *socket.Acceptor
	admin    *admin.Conn
	catalog  *catalog
	keyUses  *state.KeyUses
	hostID   string        // see Config.Cluster
	requests atomic.Uint64 // the last request ID
	ctx      context.Context
	cancel   context.CancelFunc
	tasks    sync.WaitGroup

	// anonymous counts the connections that were admitted for an anonymous request.
	anonymous    atomic.Int32
	anonymousMax int32
}

// New returns a server. The caller must close it.
func New(conf Config) *Server {
	if conf.Clock == nil {
		conf.Clock = clock.Real
	}
	if conf.Logger == nil {
		conf.Logger = slog.New(slog.DiscardHandler)
	}
	admitted := min(connectionsMax, cmp.Or(conf.Connections, socket.OpenFilesMax()/4))
	s := &Server{conf: conf, log: socket.NewLog(conf.Logger), hostID: conf.Cluster.String(), anonymousMax: int32(admitted / 2)}
	s.acceptor = socket.NewAcceptor(admitted, min(halfOpenMax, admitted/2), s.log)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.requests.Store(uint64(conf.Clock.Wall()))
	s.admin = plumbing.BucketConn(conf.Store)
	s.catalog = newCatalog(&s.conf, s.admin)
	s.keyUses = state.NewKeyUses()
	s.tasks.Go(func() { s.keyUses.Run(s.ctx, conf.Clock, conf.Store.Route().Call) })
	s.tasks.Go(func() { s.catalog.run(s.ctx) })
	s.tasks.Go(func() { s.catalog.watch(s.ctx, admin.BucketDocuments) })
	s.tasks.Go(func() { s.catalog.watch(s.ctx, admin.S3KeyDocuments) })
	return s
}

// Close closes all listeners and connections. It does not close the Store.
func (s *Server) Close() {
	s.cancel()
	s.tasks.Wait()
}

// Serve serves HTTP until ctx ends, the server is closed or the listener fails. It then closes the
// listener and its connections, and waits for their requests. Only a failed listener is an error.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error { return s.serve(ctx, ln, nil) }

// ServeTLS is Serve for HTTPS. ln must accept plain connections.
func (s *Server) ServeTLS(ctx context.Context, ln net.Listener) error {
	if s.conf.TLS == nil {
		return errors.Join(errors.New("cannot serve S3 over HTTPS without a TLS configuration"), ln.Close())
	}
	conf := s.conf.TLS.Clone()
	conf.NextProtos = []string{"http/1.1"}
	return s.serve(ctx, ln, conf)
}

func (s *Server) serve(ctx context.Context, ln net.Listener, secure *tls.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	tasks.Go(func() {
		<-ctx.Done()
		_ = ln.Close() // ends Accept
	})

	queue := &connQueue{ctx: ctx, addr: ln.Addr(), conns: make(chan net.Conn)}
	server := &http.Server{
		Handler:           http.HandlerFunc(s.serveHTTP),
		MaxHeaderBytes:    headerBytesMax,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		ErrorLog:          slog.NewLogLogger(s.conf.Logger.Handler(), slog.LevelDebug),
		Protocols:         new(http.Protocols),
		ConnContext:       func(_ context.Context, c net.Conn) context.Context { return connOf(c).ctx },
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				close(connOf(c).served)
			}
		},
	}
	server.Protocols.SetHTTP1(true)
	tasks.Go(func() { _ = server.Serve(queue) }) // fails only when ctx ends

	err := s.acceptor.Serve(ctx, ln, func(c net.Conn, slot *socket.Slot) {
		tasks.Go(func() { s.serveConn(ctx, c, slot, secure, queue) })
	})
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("cannot accept S3 connections on %s: %w", ln.Addr(), err)
}

// Check returns an error if the server cannot serve requests now.
func (s *Server) Check(ctx context.Context) error {
	if !s.conf.Store.LeaseValid() {
		return errors.New("the S3 gateway has no session with the masters")
	}
	_, err := s.catalog.recent(ctx)
	return err
}
