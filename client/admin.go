package client

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Admin returns an administrative connection that shares the client's session. Its requests have no
// timeout other than their contexts. The connection ends when the client is closed, so you do not
// need to close it.
func (c *Client) Admin() *admin.Conn { return (*admin.Conn)(c.adminConn()) }

func (c *Client) adminConn() *adminconn.Conn {
	return adminconn.New(sessionRoute{c}, adminconn.Options{KeyRing: c.conf.internal.KeyRing})
}

// sessionRoute is the adminconn.Route through a client's session.
type sessionRoute struct{ c *Client }

func (r sessionRoute) Call(ctx context.Context, req, reply wire.Message) error {
	return r.c.conn.Leader().Call(ctx, req, reply)
}

func (r sessionRoute) Do(ctx context.Context, req, reply wire.Message) error {
	return r.c.do(ctx, req, reply)
}

func (r sessionRoute) WithSession(_ context.Context, fn func(*masterconn.Conn) error) error {
	return fn(r.c.conn)
}

func (r sessionRoute) Ask(ctx context.Context, addr string, req, reply wire.Message) error {
	return r.c.rpc.Call(ctx, addr, req, reply)
}

func (r sessionRoute) Masters() []string { return r.c.conn.Leader().Masters() }

func (sessionRoute) Close() {}

// inSession is the context key of a session ID. A request under such a context runs in that
// session or fails.
type inSession struct{}

// do runs an operation without the permission checks of a user. The reply may be nil.
func (c *Client) do(ctx context.Context, body, reply wire.Message) error {
	if reply == nil {
		reply = &wire.Empty{}
	}
	if in, ok := ctx.Value(inSession{}).(ashlar.SessionID); ok {
		return c.meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, body, reply)
	}
	return c.meta.Do(ctx, ashlar.Cred{Checked: true}, body, reply)
}
