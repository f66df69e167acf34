// Package adminconn carries administrative requests to the leader and to single nodes.
//
// The public admin.Conn is a Conn without the methods that name wire messages. The two pointer
// types convert to each other. Package plumbing does that for the packages above it.
package adminconn

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// DefaultTimeout bounds one request. It leaves time for a leader election.
const DefaultTimeout = 15 * time.Second

// Route is a way to a cluster. Requests to the leader are retried until their context ends.
type Route interface {
	// Call sends the leader a request that is safe to repeat, without a session.
	Call(ctx context.Context, req, reply wire.Message) error
	// Do sends the leader an operation. A change goes through a session, so that it takes effect
	// exactly once (I-3).
	Do(ctx context.Context, req, reply wire.Message) error
	// WithSession calls fn with an open session.
	WithSession(ctx context.Context, fn func(*masterconn.Conn) error) error
	// Ask sends a request to the node at addr, once.
	Ask(ctx context.Context, addr string, req, reply wire.Message) error
	// Masters returns the addresses of the known masters.
	Masters() []string
	// Close releases what the route has opened.
	Close()
}

// Options are the settings of a Conn.
type Options struct {
	Timeout time.Duration  // of one request to the leader; 0 is none
	KeyRing *trust.KeyRing // the caller's credentials; may be nil
	Node    string         // host:port of the node on the caller's machine, or ""
	Volume  string         // default volume of the caller's client file
	Status  *report.Status // if set, Conn.Status returns it and does not ask the leader
}

// Conn sends administrative requests over a Route. It is safe for concurrent use.
type Conn struct {
	route Route
	opts  Options
}

// New returns a Conn over the given route.
func New(route Route, opts Options) *Conn { return &Conn{route: route, opts: opts} }

// Close closes the route.
func (c *Conn) Close() { c.route.Close() }

// Masters returns the addresses of the known masters.
func (c *Conn) Masters() []string { return c.route.Masters() }

// DefaultVolume returns Options.Volume.
func (c *Conn) DefaultVolume() string { return c.opts.Volume }

// WithTimeout limits ctx to the time of one request.
func (c *Conn) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.opts.Timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.opts.Timeout)
}

// Call is Route.Call with the request timeout. The reply may be nil.
func (c *Conn) Call(ctx context.Context, req, reply wire.Message) error {
	ctx, cancel := c.WithTimeout(ctx)
	defer cancel()
	return c.route.Call(ctx, req, orEmpty(reply))
}

// Watch is Route.Call without a timeout, for a request that the leader holds until something
// changes.
func (c *Conn) Watch(ctx context.Context, req, reply wire.Message) error {
	return c.route.Call(ctx, req, reply)
}

// Do is Route.Do with the request timeout. The reply may be nil.
func (c *Conn) Do(ctx context.Context, req, reply wire.Message) error {
	ctx, cancel := c.WithTimeout(ctx)
	defer cancel()
	return c.route.Do(ctx, req, orEmpty(reply))
}

func orEmpty(reply wire.Message) wire.Message {
	if reply == nil {
		return &wire.Empty{}
	}
	return reply
}

// WithSession calls fn with an open session. The request timeout covers only the opening.
func (c *Conn) WithSession(ctx context.Context, fn func(*masterconn.Conn) error) error {
	ctx, cancel := c.WithTimeout(ctx)
	defer cancel()
	return c.route.WithSession(ctx, fn)
}

// Ask sends a request to the node at addr, once and without a timeout.
func (c *Conn) Ask(ctx context.Context, addr string, req, reply wire.Message) error {
	return c.route.Ask(ctx, addr, req, reply)
}

// Node returns Options.Node.
func (c *Conn) Node() string { return c.opts.Node }

// Secret returns the cluster's secret. A key that administers gets it from the masters. Any other
// key gets nil.
func (c *Conn) Secret(ctx context.Context) ([]byte, error) {
	ring := c.opts.KeyRing
	if ring == nil {
		return nil, nil
	}
	if ring.FollowsNode() {
		ring.Reload() // the node's secret file may lack the newest secret
	}
	if key := ring.Credential(); len(ring.Secret()) > 0 || key == nil || !key.Principal.Administers() {
		return ring.Secret(), nil
	}
	var r wire.Secret
	err := c.Call(ctx, &wire.GetSecret{}, &r)
	return r.Secret, err
}

// EncryptTargetSecret has the leader encrypt a CHAP secret for the record of an image's target.
func (c *Conn) EncryptTargetSecret(ctx context.Context, record string, secret []byte) ([]byte, error) {
	var r wire.Secret
	err := c.Do(ctx, &wire.CryptTargetSecret{Record: record, Text: secret}, &r)
	return r.Secret, err
}

// DecryptTargetSecret decrypts the result of EncryptTargetSecret.
func (c *Conn) DecryptTargetSecret(ctx context.Context, record string, encrypted []byte) ([]byte, error) {
	var r wire.Secret
	err := c.Do(ctx, &wire.CryptTargetSecret{Record: record, Decrypt: true, Text: encrypted}, &r)
	return r.Secret, err
}
