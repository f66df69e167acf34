package adminconn

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// closeTimeout bounds the end of a session.
const closeTimeout = time.Second

// Caller says who connects to which cluster.
type Caller struct {
	Cluster ashlar.ClusterID
	Masters []string
	Secret  []byte
	KeyRing *trust.KeyRing
	Name    string // of the session; HOST:PID by default
	Command string // for the event log; the name of the program by default
	// OnMasters receives the list of masters, as masterconn.Leader.NotifyMasters describes. It may be nil.
	OnMasters func([]string)

	// A caller inside a node sets these too.
	Local   *rpc.Local
	Process ashlar.Incarnation
	Logger  *slog.Logger
}

// DefaultName returns the session name of a process that has chosen none.
func DefaultName() string {
	host, _ := os.Hostname() // an empty name will do
	return fmt.Sprintf("%s:%d", host, os.Getpid())
}

// DefaultCommand returns the name of this program. It omits the arguments, which may hold secrets.
func DefaultCommand() string {
	if len(os.Args) == 0 {
		return ""
	}
	return filepath.Base(os.Args[0])
}

// NewIncarnation returns a random incarnation that is not zero.
func NewIncarnation() ashlar.Incarnation {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return ashlar.Incarnation(binary.LittleEndian.Uint64(b[:]) | 1)
}

// sessionless is the part of a Route that needs no session.
type sessionless struct {
	rpc    *rpc.Client
	leader *masterconn.Leader
}

func (s sessionless) Call(ctx context.Context, req, reply wire.Message) error {
	return s.leader.Call(ctx, req, reply)
}

func (s sessionless) Ask(ctx context.Context, addr string, req, reply wire.Message) error {
	return s.rpc.Call(ctx, addr, req, reply)
}

func (s sessionless) Masters() []string { return s.leader.Masters() }

// do implements Route.Do for a route that uses a session only for changes.
func do(ctx context.Context, r Route, req, reply wire.Message) error {
	if !wire.Changes(req) {
		return r.Call(ctx, req, reply)
	}
	return r.WithSession(ctx, func(s *masterconn.Conn) error { return s.Do(ctx, ashlar.Cred{Checked: true}, req, reply) })
}

// NewClient returns an RPC client with the caller's identity. A simulation passes its clock and
// its network. Otherwise both are nil.
func (c Caller) NewClient(clk clock.Clock, dial func(ctx context.Context, addr string) (net.Conn, error)) *rpc.Client {
	return rpc.NewClient(rpc.Identity{
		Cluster: c.Cluster, Role: wire.RoleClient, Name: c.Name, Incarnation: NewIncarnation(), Secret: c.Secret, KeyRing: c.KeyRing,
		Command: wire.Clip(c.Command, wire.EventTextMax),
	}, rpc.ClientOptions{Local: c.Local, Logger: c.Logger, Clock: clk, Dial: dial})
}

// Dedicated returns a route with connections of its own. It dials on the first request. It opens
// a session for the first change and keeps the session until Close.
func Dedicated(c Caller) Route {
	c.Name, c.Command = cmp.Or(c.Name, DefaultName()), cmp.Or(c.Command, DefaultCommand())
	client := c.NewClient(nil, nil)
	leader := masterconn.NewLeader(client, c.Masters, clock.Real, c.Logger)
	leader.NotifyMasters(c.OnMasters)
	return &dedicated{sessionless: sessionless{client, leader}, caller: c, busy: make(chan struct{}, 1)}
}

type dedicated struct {
	sessionless
	caller Caller

	busy    chan struct{} // a mutex for session that a context can stop waiting for
	session *masterconn.Conn
}

func (d *dedicated) Do(ctx context.Context, req, reply wire.Message) error {
	return do(ctx, d, req, reply)
}

func (d *dedicated) WithSession(ctx context.Context, fn func(*masterconn.Conn) error) error {
	s, err := d.open(ctx)
	if err != nil {
		return err
	}
	return fn(s)
}

// open returns the session, and opens it if necessary.
func (d *dedicated) open(ctx context.Context) (_ *masterconn.Conn, err error) {
	select {
	case d.busy <- struct{}{}:
		defer func() { <-d.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if d.session == nil {
		d.session, err = masterconn.Dial(ctx, masterconn.Config{
			RPC: d.rpc, Masters: d.Masters(), Name: d.caller.Name, Process: d.caller.Process, Logger: d.caller.Logger,
			Opens: func() []ashlar.Inode { return nil }, OnMasters: d.caller.OnMasters,
		})
	}
	return d.session, err
}

func (d *dedicated) Close() {
	defer d.rpc.Close() // also ends an open that is in progress
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	select {
	case d.busy <- struct{}{}:
		defer func() { <-d.busy }()
	case <-ctx.Done():
		return
	}
	if d.session != nil {
		_ = d.session.Close(ctx, false) // otherwise the session expires
	}
}

// Shared returns a route that reads over the connections of a node. Each change opens a session as
// c and closes it again, so that an idle node has no session. The route needs no Close.
func Shared(c Caller, client *rpc.Client, leader *masterconn.Leader) Route {
	return shared{sessionless{client, leader}, c}
}

type shared struct {
	sessionless
	caller Caller
}

func (s shared) Do(ctx context.Context, req, reply wire.Message) error { return do(ctx, s, req, reply) }

func (s shared) WithSession(ctx context.Context, fn func(*masterconn.Conn) error) error {
	s.caller.Masters = s.Masters() // they may have changed since the node started
	d := Dedicated(s.caller)
	defer d.Close()
	return d.WithSession(ctx, fn)
}

func (shared) Close() {}

// InSession returns a route that sends changes through an open session, and reads over the same
// connections. The route needs no Close.
func InSession(client *rpc.Client, session *masterconn.Conn) Route {
	return inSession{sessionless{client, session.Leader()}, session}
}

type inSession struct {
	sessionless
	session *masterconn.Conn
}

func (s inSession) Do(ctx context.Context, req, reply wire.Message) error {
	return do(ctx, s, req, reply)
}

func (s inSession) WithSession(_ context.Context, fn func(*masterconn.Conn) error) error {
	return fn(s.session)
}

func (inSession) Close() {}
