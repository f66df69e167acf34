package rpc

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// startTLS does one side's handshake of TLS, in which the link goes on.
func (l *link) startTLS(shake func(net.Conn) (*tls.Conn, wire.Principal, error)) (*tls.Conn, wire.Principal, error) {
	under := &tlsSocket{Conn: l.conn, link: l}
	t, h, err := shake(under)
	if err != nil {
		return nil, h, err
	}
	under.shaken = true
	s := &tlsStream{tls: t, under: under}
	l.in, l.out = s, s
	return t, h, nil
}

// establish ends the handshake of a link in TLS. With p, it goes on in records.
func (l *link) establish(t *tls.Conn, p *privacy, connecting bool) error {
	if p == nil {
		l.widen(tlsBuffer)
		return nil
	}
	state := t.ConnectionState()
	b, err := state.ExportKeyingMaterial(labelRecords, nil, 2*sha256.Size)
	if err != nil {
		return err
	}
	in, out := b[:sha256.Size], b[sha256.Size:]
	if connecting {
		in, out = out, in
	}
	l.useRecords(in, out, p)
	return nil
}

// distrusted tells whether the other side has refused this side's certificate.
func distrusted(err error) bool {
	const badCertificate = tls.AlertError(42) // RFC 8446 §6
	return alert(err, "remote error") == badCertificate.Error()
}

// connect does the connecting side's handshake.
func connect(l *link, id *Identity, k class) (*Peer, error) {
	t, h, err := l.startTLS(id.KeyRing.Client)
	if err != nil {
		return nil, err
	}
	if err := admits(id.KeyRing, &Peer{Principal: h}); err != nil {
		return nil, refuse(l, err)
	}
	greeting := wire.Greeting{Hello: id.hello(), Command: truncate(id.Command, wire.CommandLineMax), Records: k.bulk()}
	if err := sendHandshake(l, nil, &greeting); err != nil {
		return nil, err
	}
	var welcome wire.Welcome
	if err := receiveHandshake(l, &welcome); distrusted(err) {
		return nil, denied("the server rejected the client's certificate")
	} else if err != nil {
		return nil, err
	}
	if err := checkReply(id, &welcome.Reply); err != nil {
		return nil, err
	}
	var p *privacy
	if greeting.Records {
		p = &privacy{keyRing: id.KeyRing, always: id.encrypts(), node: id.Role == wire.RoleNode}
		p.asked.Store(welcome.Encrypt)
	}
	return l.server(&welcome.Reply, h), l.establish(t, p, true)
}

// accept does the accepting side's handshake. enter is asked last whether there is capacity.
// A connection without TLS gets no peer: accept returns its death notice, or refuses it.
func accept(l *link, id *Identity, enter func(*Peer) error) (*Peer, *wire.DeathNotice, error) {
	if err := l.conn.SetDeadline(time.Now().Add(HandshakeTimeout)); err != nil {
		return nil, nil, err
	}
	first, err := l.raw.Peek(1)
	if err != nil {
		return nil, nil, err
	}
	if first[0] != tlsHandshake {
		notice, err := acceptPreface(l, id)
		if err != nil {
			return nil, nil, refuse(l, err)
		}
		return nil, notice, nil
	}
	t, h, err := l.startTLS(id.KeyRing.Server)
	if distrusted(err) {
		return nil, nil, denied("the client has neither this cluster's secret nor a key or join token that the server knows")
	} else if err != nil {
		return nil, nil, err
	}
	peer, err := welcome(l, id, t, h, enter)
	if err != nil {
		return nil, nil, refuse(l, err)
	}
	return peer, nil, l.conn.SetDeadline(time.Time{})
}

// welcome does what follows the accepting side's handshake of TLS.
func welcome(l *link, id *Identity, t *tls.Conn, h wire.Principal, enter func(*Peer) error) (*Peer, error) {
	var greeting wire.Greeting
	if err := receiveHandshake(l, &greeting); err != nil {
		return nil, err
	}
	peer, reply, err := l.client(id, &greeting.Hello, h)
	if err != nil {
		return nil, err
	}
	peer.Command = greeting.Command
	if err := enter(peer); err != nil {
		return nil, err
	}
	var p *privacy
	if greeting.Records {
		p = &privacy{keyRing: id.KeyRing, always: h.Encrypt, node: true}
	}
	if err := sendHandshake(l, nil, &wire.Welcome{Reply: *reply, Encrypt: p != nil && p.tell()}); err != nil {
		return nil, err
	}
	return peer, l.establish(t, p, false)
}

func (id *Identity) hello() wire.Hello {
	return wire.Hello{
		Cluster: id.Cluster, History: id.History, VersionMin: wire.VersionMin, VersionMax: wire.VersionMax,
		Features: id.build().Features(), Role: id.Role, Node: id.Node, Name: id.Name, Incarnation: id.Incarnation,
	}
}

// server returns who has answered a Hello.
func (l *link) server(reply *wire.HelloReply, h wire.Principal) *Peer {
	return &Peer{
		Cluster: reply.Cluster, History: reply.History, Role: wire.RoleNode, Node: reply.Node, Name: reply.Name,
		Incarnation: reply.Incarnation, Version: reply.Version, Build: wire.BuildOf(reply.Features), Addr: l.conn.RemoteAddr().String(), Principal: h,
	}
}

// client returns who has sent a Hello and the answer to it, or why they are refused.
func (l *link) client(id *Identity, hello *wire.Hello, h wire.Principal) (*Peer, *wire.HelloReply, error) {
	version, err := checkHello(id, hello)
	if err != nil {
		return nil, nil, err
	}
	p := &Peer{
		Cluster: hello.Cluster, History: hello.History, Role: hello.Role, Node: hello.Node, Name: hello.Name,
		Incarnation: hello.Incarnation, Version: version, Build: wire.BuildOf(hello.Features), Addr: l.conn.RemoteAddr().String(), Principal: h,
	}
	if err := id.KeyRing.Admits(&h, p.Addr); err != nil {
		return nil, nil, err
	}
	if p.Role == wire.RoleNode && h.Kind != wire.PrincipalSecret && (h.Kind != wire.PrincipalNode || h.Name != p.Name) {
		return nil, nil, denied("%v cannot authenticate as node %q; to get a node certificate, join with a token from `ashlar node token`", &h, p.Name)
	}
	return p, &wire.HelloReply{
		Cluster: id.Cluster, History: id.History, Version: version, Features: id.build().Features(),
		Node: id.Node, Name: id.Name, Incarnation: id.Incarnation,
	}, nil
}

func denied(format string, args ...any) error {
	return ashlar.E("handshake", ashlar.Auth, "", fmt.Errorf(format, args...))
}

func checkReply(id *Identity, reply *wire.HelloReply) error {
	if reply.Version < wire.VersionMin || reply.Version > wire.VersionMax {
		return ashlar.E("handshake", ashlar.Version, "", fmt.Errorf("the server chose unsupported protocol version %d", reply.Version))
	}
	if !id.Cluster.IsZero() && reply.Cluster != id.Cluster {
		return ashlar.E("handshake", ashlar.WrongCluster, "",
			fmt.Errorf("the server belongs to cluster %v, but the client is configured for cluster %v", reply.Cluster, id.Cluster))
	}
	return checkHistory(id.History, reply.History)
}

func checkHistory(mine, theirs ashlar.History) error {
	if mine != 0 && theirs != 0 && mine != theirs {
		return ashlar.E("handshake", ashlar.WrongCluster, "",
			fmt.Errorf("one side has cluster history %d and the other has history %d, so one of them predates a restore or forced recovery", mine, theirs))
	}
	return nil
}

func checkHello(id *Identity, hello *wire.Hello) (version uint16, err error) {
	version = min(hello.VersionMax, wire.VersionMax)
	if version < hello.VersionMin || version < wire.VersionMin {
		return 0, ashlar.E("handshake", ashlar.Version, "", fmt.Errorf("the client supports protocol versions %d to %d, but the server supports %d to %d",
			hello.VersionMin, hello.VersionMax, wire.VersionMin, wire.VersionMax))
	}
	if !hello.Cluster.IsZero() && hello.Cluster != id.Cluster {
		return 0, ashlar.E("handshake", ashlar.WrongCluster, "",
			fmt.Errorf("the client is configured for cluster %v, but the server belongs to cluster %v", hello.Cluster, id.Cluster))
	}
	if hello.Role != wire.RoleClient && hello.Role != wire.RoleNode {
		return 0, ashlar.E("handshake", ashlar.Invalid, "", fmt.Errorf("the peer announced the unknown role %d, which is neither client nor node (a bug or version"+
			" mismatch in the sender)", hello.Role))
	}
	if err := checkHistory(id.History, hello.History); err != nil {
		return 0, err
	}
	return version, checkPeerRelease(hello)
}

// checkPeerRelease refuses a connecting peer that is below wire.MinPeerCapability.
func checkPeerRelease(hello *wire.Hello) error {
	build := wire.BuildOf(hello.Features)
	if build.Capability >= wire.MinPeerCapability {
		return nil
	}
	advice := fmt.Sprintf("release (%v) is too old for this cluster; install release %v", build, wire.ThisBuild())
	if hello.Role == wire.RoleNode {
		return ashlar.E("handshake", ashlar.Version, "", errors.New("the connecting node's "+advice))
	}
	// Such a client retries a Version error silently once it is running. Only Auth makes it log the
	// refusal and fail its operations. Its commands then add advice about credentials.
	return denied("the client's %s (its key or secret is not the cause)", advice)
}

// refuse tells the other side why, as well as it goes, and returns err.
func refuse(c io.Writer, err error) error {
	if kindOf(err) == ashlar.Other { // the connection failed: nobody listens
		return err
	}
	if f, ferr := newFrame(header{flags: wire.FlagResponse | wire.FlagError}, errorMessage(err)); ferr == nil {
		_, _ = c.Write(f.head) // the connection is closed next either way
		f.recycle()
	}
	return err
}

func sendHandshake(c io.Writer, before []byte, m wire.Message) error {
	f, err := newFrame(header{}, m)
	if err != nil {
		return err
	}
	defer f.recycle()
	_, err = c.Write(append(before[:len(before):len(before)], f.head...))
	return err
}

// receiveHandshake reads exactly one frame into m.
func receiveHandshake(c io.Reader, m wire.Message) error {
	var hb [wire.HeaderSize]byte
	if _, err := io.ReadFull(c, hb[:]); err != nil {
		return err
	}
	var h header
	if err := h.parse(hb[:]); err != nil || h.payload != 0 {
		return notAshlar(errors.Join(err))
	}
	failed := h.flags&wire.FlagError != 0
	refusal := new(wire.ErrorMessage)
	switch {
	case failed && h.kind == refusal.Kind() && h.body <= 8*handshakeMax:
	case failed || h.kind != m.Kind() || h.body > handshakeMax:
		return notAshlar(nil)
	}
	body := make([]byte, h.body)
	if _, err := io.ReadFull(c, body); err != nil {
		return err
	}
	if failed {
		if err := wire.Decode(body, refusal); err != nil {
			return notAshlar(err)
		}
		return &refusedError{remoteError(refusal)}
	}
	if err := wire.Decode(body, m); err != nil {
		return notAshlar(err)
	}
	return nil
}

func notAshlar(err error) error {
	if err == nil {
		err = errors.New("the peer does not use the Ashlar protocol; check the address and port")
	}
	return ashlar.E("handshake", ashlar.Version, "", err)
}

// refusedError is a refusal by the other side, which needs no telling back.
type refusedError struct{ error }

func (r *refusedError) Unwrap() error { return r.error }
