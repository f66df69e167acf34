package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A connection that begins with wire.Preface instead of TLS carries one message and no request:
// a wire.Hello, which is always refused, or a wire.DeathNotice.

// deathNoticeTimeout limits the delivery of a death notice. It allows for one lost SYN.
const deathNoticeTimeout = 2 * time.Second

// unencrypted is the frameEncoder of a link that has not started TLS.
type unencrypted struct{}

func (unencrypted) encode(o *output, heads, payload []byte) error {
	o.bytes = append(append(o.bytes, heads...), payload...)
	return nil
}

// acceptPreface reads the message of a connection without TLS. It returns a death notice, or
// the reason for refusing the connection.
func acceptPreface(l *link, id *Identity) (*wire.DeathNotice, error) {
	var preface [len(wire.Preface)]byte
	if _, err := io.ReadFull(l, preface[:]); err != nil {
		return nil, err
	}
	if string(preface[:]) != wire.Preface {
		return nil, ashlar.E("handshake", ashlar.Version, "", errors.New("this port accepts only the Ashlar protocol"))
	}
	b, err := l.raw.Peek(wire.HeaderSize)
	if err != nil {
		return nil, err
	}
	var h header
	if notice := new(wire.DeathNotice); h.parse(b) == nil && h.kind == notice.Kind() {
		return notice, receiveHandshake(l, notice)
	}
	var hello wire.Hello
	if err := receiveHandshake(l, &hello); err != nil {
		return nil, err
	}
	if _, err := checkHello(id, &hello); err != nil {
		return nil, err
	}
	return nil, denied("the client belongs to this cluster, but the client and the server do not accept each other's credentials")
}

// askCluster returns a server's reason for refusing a Hello that names only the cluster. Between
// two clusters, TLS fails before either side has named its cluster.
func (c *Client) askCluster(ctx context.Context, cluster ashlar.ClusterID, addr string) error {
	_, _, err := c.shake(ctx, addr, func(l *link) (*Peer, error) {
		anonymous := Identity{Cluster: cluster, Role: wire.RoleClient}
		if err := sendHandshake(l, []byte(wire.Preface), new(anonymous.hello())); err != nil {
			return nil, err
		}
		if err := receiveHandshake(l, new(wire.HelloReply)); err != nil {
			return nil, err
		}
		return nil, errNoTLS
	})
	return err
}

// SendDeathNotice delivers a notice to the server at addr. The server does not answer.
func SendDeathNotice(dial func(context.Context, string) (net.Conn, error), addr string, notice *wire.DeathNotice) error {
	ctx, cancel := context.WithTimeout(context.Background(), deathNoticeTimeout)
	defer cancel()
	c, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	return errors.Join(sendHandshake(c, []byte(wire.Preface), notice), c.Close())
}

// HandleDeathNotices sets the function that receives death notices. Anybody can send one, so f must
// verify it. HandleDeathNotices must be called before Serve.
func (s *Server) HandleDeathNotices(f func(*wire.DeathNotice)) { s.onDeathNotice = f }
