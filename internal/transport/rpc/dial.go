package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errNoTLS is of the kind of a server that is down, since others may do.
var errNoTLS = ashlar.E("handshake", ashlar.Unreachable, "",
	errors.New("the server does not support TLS; check that the address and port belong to an Ashlar node"))

// Identify returns the process that listens at addr now, by a new handshake.
func (c *Client) Identify(ctx context.Context, addr string) (ashlar.Incarnation, error) {
	conn, err := c.dial(ctx, addr, classControl)
	if err != nil {
		return 0, err
	}
	_ = conn.conn.Close() // it has carried no request
	return conn.peer.Incarnation, nil
}

// dial makes a connection, which nobody reads or writes yet.
func (c *Client) dial(ctx context.Context, addr string, k class) (*clientConn, error) {
	for {
		id := c.identity()
		conn, err := c.dialAs(ctx, id, addr, k)
		// A new cluster can issue its certificates and retire its secret within one handshake.
		if kindOf(err) == ashlar.Auth && len(id.KeyRing.Secret()) > 0 && (id.KeyRing.Credential() != nil || id.KeyRing.FollowsNode()) {
			conn, err = c.dialAs(ctx, id, addr, k)
		}
		if c.bind(id.Cluster, err == nil) {
			return conn, err
		}
		if err == nil {
			_ = conn.conn.Close()
		}
	}
}

func (c *Client) dialAs(ctx context.Context, id Identity, addr string, k class) (*clientConn, error) {
	credential := id.KeyRing.Credential()
	l, peer, err := c.shake(ctx, addr, func(l *link) (*Peer, error) { return connect(l, &id, k) })
	switch {
	case err == nil:
	case notTLS(err):
		err = errNoTLS
	case kindOf(err) == ashlar.Auth && !id.Cluster.IsZero() && !errors.As(err, new(*refusedError)):
		if other := c.askCluster(ctx, id.Cluster, addr); kindOf(other) == ashlar.WrongCluster {
			err = other
		}
	}
	if err != nil {
		if fault := secretFileFault(id.Secret); fault != "" && credential == nil && kindOf(err) == ashlar.Auth && !errors.As(err, new(*refusedError)) {
			err = denied("the cluster secret does not match, and the secret file %s: copy the file unchanged from a node", fault)
		}
		return nil, err
	}
	if id.Role == wire.RoleClient && peer.Build.Capability < wire.BaseCapability && (k != classControl || !c.o.AcceptOutdated) {
		_ = l.conn.Close()
		return nil, c.outdatedServer(peer, k)
	}
	conn := newClientConn(c, addr, peer, l)
	conn.credential = credential
	return conn, nil
}

// outdatedServer returns a client's error for a node that lacks wire.BaseCapability. The error is
// retryable for I/O and for the services of a node, which must outlast the upgrade of the other nodes.
func (c *Client) outdatedServer(node *Peer, k class) error {
	kind := ashlar.Version
	if k.bulk() || c.HasLocal() {
		kind = ashlar.NotReady
	}
	return ashlar.E("handshake", kind, "", fmt.Errorf("node %s runs a release before %s; upgrade all nodes, and then the clients",
		node.Name, wire.BaseCapability.Since()))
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

// secretFileFault describes a change that an editor has probably made to a secret, or returns "".
// The change is not undone, because a cluster may have been created with exactly these bytes.
func secretFileFault(secret []byte) string {
	switch text := string(secret); {
	case strings.HasPrefix(text, "\ufeff"):
		return "begins with a byte order mark (BOM)"
	case strings.HasPrefix(text, "\xff\xfe"), strings.HasPrefix(text, "\xfe\xff"):
		return "begins with the byte order mark (BOM) of UTF-16"
	case strings.Contains(text, "\n") && utf8.ValidString(text):
		return "has a second line"
	}
	return ""
}
