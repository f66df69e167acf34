package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errNoTLS is of the kind of a server that is down, since others may do.
var errNoTLS = ashlar.E("handshake", ashlar.Unreachable, "",
	errors.New("the server does not support TLS; either it is not an Ashlar node, or it runs an older release and must be upgraded"))

// dial makes a connection, which nobody reads or writes yet.
func (c *Client) dial(ctx context.Context, addr string, k class) (*clientConn, error) {
	id := c.id
	certified := id.Ring.Credential() != nil
	l, peer, err := c.shake(ctx, addr, func(l *link) (*Peer, error) { return connect(l, &id, k) })
	switch {
	case err == nil:
	case notTLS(err) && (len(id.Secret) == 0 || id.Ring.Trust().SecretRetired || id.encrypts()):
		err = errNoTLS
	case notTLS(err):
		id.Features |= wire.FeatureTLS
		l, peer, err = c.shake(ctx, addr, func(l *link) (*Peer, error) { return connectPlain(l, &id) })
	case kindOf(err) == ashlar.Auth && !id.Cluster.IsZero() && !errors.As(err, new(*refusedError)):
		if other := c.askCluster(ctx, addr); kindOf(other) == ashlar.WrongCluster {
			err = other
		}
	}
	if err != nil {
		return nil, err
	}
	conn := newClientConn(c, addr, peer, l)
	conn.certified = certified
	return conn, nil
}

// askCluster returns why a server refuses a Hello that names the cluster and nobody. Between
// two clusters TLS fails before either has said which it is.
func (c *Client) askCluster(ctx context.Context, addr string) error {
	_, _, err := c.shake(ctx, addr, func(l *link) (*Peer, error) {
		nobody := Identity{Cluster: c.id.Cluster, Role: wire.RoleClient, Features: wire.FeatureTLS}
		err := sendHandshake(l, []byte(wire.Preface), new(nobody.hello()))
		if err == nil {
			_, err = receiveHandshake(l, new(wire.HelloReply))
		}
		if err == nil {
			err = errNoTLS
		}
		return nil, err
	})
	return err
}

// shake connects to addr and does a handshake.
func (c *Client) shake(ctx context.Context, addr string, handshake func(*link) (*Peer, error)) (*link, *Peer, error) {
	dialing, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	nc, err := c.o.Dial(dialing, addr)
	if err != nil {
		return nil, nil, err
	}
	tune(nc)
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	l := newLink(nc)
	_ = nc.SetDeadline(time.Now().Add(HandshakeTimeout)) // if it is closed, that shows next
	peer, err := handshake(l)
	_ = nc.SetDeadline(time.Time{})
	if !stop() {
		return nil, nil, ctx.Err()
	}
	if err != nil {
		_ = nc.Close()
		return nil, nil, err
	}
	return l, peer, nil
}
