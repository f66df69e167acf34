package nfs

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
)

const (
	// callbackMax is how long it may take to send a client's lock manager a message.
	callbackMax = 3 * time.Second
	// lineAge is how long its port is believed to stay the same.
	lineAge = time.Minute
)

// route is the way back to the lock manager of a client. Messages come from the address that it has mounted: Linux
// takes a grant from no other (fs/lockd/clntlock.c, nlmclnt_grant).
type route struct {
	from, to netip.Addr
	network  string
}

func (c *request) route() route {
	return route{c.call.Conn.Local.Addr(), c.call.Conn.Remote.Addr(), c.call.Conn.Network()}
}

func (r route) dial(ctx context.Context, port uint16) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: r.from.AsSlice()}}
	if r.network == "udp" {
		d.LocalAddr = &net.UDPAddr{IP: r.from.AsSlice()}
	}
	return d.DialContext(ctx, r.network, netip.AddrPortFrom(r.to, port).String())
}

// callbacks sends messages to the lock managers of clients.
type callbacks struct {
	portmap uint16 // the port at which clients are asked for theirs

	mu    sync.Mutex
	lines map[route]*line
}

// line is a connection to one, or why there is none.
type line struct {
	mu     sync.Mutex
	client *oncrpc.Client
	err    error
}

// send sends a message of NLM. Whether it arrives is not known.
func (b *callbacks) send(ctx context.Context, r route, procedure uint32, args []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callbackMax)
	defer cancel()
	b.mu.Lock()
	l := b.lines[r]
	if l == nil {
		l = new(line)
		b.lines[r] = l
	}
	b.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client == nil && l.err == nil {
		l.err = b.connect(ctx, r, l)
	}
	if l.err == nil {
		call := oncrpc.Call{Program: nlmProgram.Number, Version: nlmProgram.Version, Procedure: procedure, Flavor: oncrpc.AuthSys}
		l.err = l.client.Send(ctx, &call, args)
	}
	if l.err != nil {
		b.forget(r, l)
	}
	return l.err
}

func (b *callbacks) connect(ctx context.Context, r route, l *line) error {
	conn, err := r.dial(ctx, b.portmap)
	if err != nil {
		return err
	}
	mapper := oncrpc.NewClient(conn)
	defer mapper.Close()
	port, err := portmap.Lookup(ctx, mapper, r.to, r.network, nlmProgram)
	if err != nil {
		return err
	}
	if conn, err = r.dial(ctx, port); err != nil {
		return err
	}
	l.client = oncrpc.NewClient(conn)
	_ = conn.SetReadDeadline(time.Now().Add(lineAge))
	go func() {
		_, _ = io.Copy(io.Discard, conn) // some answer messages, with nothing
		b.forget(r, l)
		l.close()
	}()
	return nil
}

func (b *callbacks) forget(r route, l *line) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lines[r] == l {
		delete(b.lines, r)
	}
}

func (l *line) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client != nil {
		l.client.Close()
	}
}

// close ends all connections.
func (b *callbacks) close() {
	b.mu.Lock()
	all := b.lines
	b.lines = map[route]*line{}
	b.mu.Unlock()
	for _, l := range all {
		l.close()
	}
}

// callBack sends a message, and tells whether it could.
func (s *Server) callBack(ctx context.Context, r route, procedure uint32, args []byte) bool {
	err := s.v3.callbacks.send(ctx, r, procedure, args)
	if err != nil && ctx.Err() == nil {
		s.log.Warn("nfs: cannot call back a client's lock manager (NLM); its NFS 3 locks may be delayed or fail", "client", r.to, "err", err,
			"next", "allow gateways to reach port 111 and the nlockmgr port on the client")
	}
	return err == nil
}
