package oncrpc

import (
	"bufio"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Limits.
const (
	// CallsMax is how many calls of one connection are carried out at a time.
	CallsMax = 128

	// slowMax is how long a client may take to send a record that it has begun, or to
	// take an answer.
	slowMax = time.Minute
	// stopMax is how long calls may go on when the server is to end.
	stopMax = 2 * time.Second
)

// Handler carries out calls.
type Handler interface {
	// Serve reads arguments and writes results; these count only with Success. With
	// WrongVersion it writes the lowest and the highest version that there is.
	Serve(ctx context.Context, c *Call, args *xdr.Reader, results *xdr.Writer) Status
}

// Epocher is a Handler that has to know whether a connection is older than some event.
type Epocher interface {
	Epoch() uint64
}

// Securer is a Handler whose clients may use TLS and Kerberos.
type Securer interface {
	// Certificate returns the server's, nil if there is none now.
	Certificate() *tls.Certificate
	// Identify returns the Peer of a connection whose client shows certificates. An error ends the handshake.
	Identify(chain [][]byte) (any, error)
	// Keytab returns the server's, nil if there is none now. Contexts end when it is another.
	Keytab() *krb5.Keytab
}

// Conn is a connection, or the way back for the answer to one datagram.
type Conn struct {
	// Local and Remote are its addresses.
	Local, Remote netip.AddrPort

	// Epoch is what the handler's Epoch was when the connection was accepted.
	Epoch uint64

	// Number tells the connections of a server apart.
	Number uint64

	// TLS says that it is encrypted. Peer is who the client has shown to be then, nil if nobody.
	TLS  bool
	Peer any

	admission *admission // nil of a datagram
	c         net.Conn
	out       sender

	udp *way // if it is of a datagram

	callbacks callbacks
}

// Close ends the connection.
func (c *Conn) Close() {
	if t, ok := c.c.(*net.TCPConn); ok {
		_ = t.SetLinger(0) // after an orderly end Linux waits 3 s before it connects again (net/sunrpc/xprtsock.c)
	}
	if c.udp == nil {
		_ = c.c.Close()
	}
}

// Server answers calls.
type Server struct {
	handler                  Handler
	recordMax                int
	log                      *socket.Log
	acceptor                 *socket.Acceptor
	buffers                  sync.Pool
	calls, memory, datagrams *pool
	machines                 machines
	contexts                 contexts
	numbers                  atomic.Uint64
}

// NewServer returns a server that takes records of at most so many bytes.
func NewServer(h Handler, recordMax int, log *slog.Logger) *Server {
	l := socket.NewLog(log)
	return &Server{
		handler: h, recordMax: recordMax, log: l, acceptor: socket.NewAcceptor(connectionsMax, halfOpenMax, l),
		buffers: sync.Pool{New: func() any { return new(buffers) }}, machines: machines{in: map[netip.Addr]int{}},
		calls: fair.NewPool[netip.Addr](callLimits), memory: fair.NewPool[netip.Addr](memoryLimits), datagrams: fair.NewPool[netip.Addr](datagramLimits),
	}
}

func (s *Server) epoch() uint64 {
	if h, ok := s.handler.(Epocher); ok {
		return h.Epoch()
	}
	return 0
}

// buffers are what a call and its answer lie in.
type buffers struct{ in, out []byte }

// Serve serves clients of a listener until ctx ends, and closes it. Then calls that were read are
// finished and answered, within stopMax, and connections closed.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	defer func() { _ = ln.Close() }()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	work, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	var clients sync.WaitGroup
	workers := newWorkerPool()
	defer workers.dismiss()
	err := s.acceptor.Serve(ctx, ln, func(c net.Conn, slot *socket.Slot) {
		clients.Go(func() {
			defer slot.Release()
			s.converse(ctx, work, c, slot, workers)
		})
	})
	if ctx.Err() != nil {
		err = nil
	}
	defer time.AfterFunc(stopMax, abandon).Stop()
	clients.Wait()
	return err
}

// converse serves a connection until it ends. Its calls run under work, which outlives ctx for a while.
func (s *Server) converse(ctx, work context.Context, raw net.Conn, slot *socket.Slot, workers *workerPool) {
	defer func() { _ = raw.Close() }()
	defer context.AfterFunc(work, func() { _ = raw.Close() })()
	// The end of ctx ends reading, and nothing else.
	defer context.AfterFunc(ctx, func() { _ = raw.SetReadDeadline(time.Unix(1, 0)) })()
	if t, ok := raw.(*net.TCPConn); ok {
		_ = t.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 2 * time.Second, Count: 5})
	}
	c := &Conn{c: raw, Local: addrPort(raw.LocalAddr()), Remote: addrPort(raw.RemoteAddr()), Epoch: s.epoch(), Number: s.numbers.Add(1)}
	c.admission = &admission{slot: slot, own: make(chan struct{}, 1), entered: make(chan struct{})}
	r := &reader{
		s: s, c: c, ctx: ctx, work: work, workers: workers,
		in: bufio.NewReaderSize(socket.NewReader(raw, nil), 8<<10), places: make(chan struct{}, CallsMax),
	}
	c.out = sender{
		others: func() bool { return len(r.places) > 1 }, watch: func() func() { return s.watchTransfer(c) }, writing: make(chan struct{}, 1),
	}
	c.out.use(raw)
	r.running.Add(1)
	r.read()
	r.running.Wait()
	if c.admission.in.Load() {
		s.machines.add(c.Remote.Addr(), -1)
	}
}

// begin begins a reply, with a placeholder for its length.
func begin(buf []byte, xid, stat uint32) xdr.Writer {
	w := xdr.NewWriter(buf[:0])
	w.Uint32(0)
	w.Uint32(xid)
	w.Uint32(msgReply)
	w.Uint32(stat)
	return w
}

// accepted begins the answer to a call that is, up to its status: Success.
func accepted(buf []byte, xid, flavor uint32, verifier []byte) xdr.Writer {
	w := begin(buf, xid, replyAccepted)
	w.Uint32(flavor)
	w.Opaque(verifier)
	w.Uint32(uint32(Success))
	return w
}

// refuse answers a call that is not accepted.
func (c *Conn) refuse(buf []byte, xid uint32, no *refusal) {
	w := begin(buf, xid, replyDenied)
	for _, v := range no.reply[:no.n] {
		w.Uint32(v)
	}
	c.send(w.Bytes())
}

// answer carries out a call, and returns how long that took.
func (s *Server) answer(ctx context.Context, call *Call, args xdr.Reader, b *buffers) (took time.Duration) {
	began := time.Now()
	flavor, verifier := uint32(AuthNone), []byte(nil)
	if g := call.gss; g != nil {
		if !s.authenticate(call, &args, b.out) {
			return time.Since(began)
		}
		flavor, verifier = AuthGSS, signNumber(g.context.Context, g.seq)
	}
	s.admit(call)
	w := accepted(b.out, call.XID, flavor, verifier)
	at := w.Len() - 4
	serve := func() Status { return s.handler.Serve(ctx, call, &args, &w) }
	var st Status
	if call.gss != nil {
		st = s.serveGSS(call.gss, &args, &w, serve)
	} else {
		st = serve()
	}
	took = time.Since(began)
	switch st {
	case HangUp:
		call.Conn.Close()
		return took
	case Silence:
		return took
	case Denied:
		call.Conn.refuse(b.out, call.XID, denied(tooWeak))
		return took
	case Success, WrongVersion:
	default:
		w.Truncate(at + 4)
	}
	w.SetUint32(at, uint32(st))
	call.Conn.send(w.Bytes())
	b.out = w.Bytes()
	return took
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		p := t.AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap().WithZone(""), p.Port())
	}
	return netip.AddrPort{}
}
