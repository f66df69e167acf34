package rpc

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// site is a fixture whose server has a certificate, and keeps what its clients send and receive.
type site struct {
	*fixture
	*trusttest.Cluster
	t      *testing.T
	meddle atomic.Pointer[func([]byte) []byte] // with the next thing that a client writes

	mu             sync.Mutex
	sent, received []byte
}

func newSite(t *testing.T, o ServerOptions, prepare ...func(*Server)) *site {
	s := &site{t: t, Cluster: trusttest.New(t, testID.Secret), fixture: &fixture{gate: make(chan struct{})}}
	id := testID
	id.KeyRing = s.Node(id.Name)
	s.srv = NewServer(id, o)
	s.handle()
	s.srv.Handle(kind[*wire.Join](), func(context.Context, *Request) (wire.Message, error) { return nil, nil })
	for _, k := range []wire.Kind{kind[*wire.Read](), kind[*wire.Write](), kind[*wire.Sync]()} {
		s.srv.Allow(k, nil)
	}
	s.srv.Allow(kind[*wire.GetAttr](), func(r *Request) error {
		if r.Msg.(*wire.GetAttr).Inode != 0 {
			return ashlar.NotExist
		}
		return nil
	})
	for _, f := range prepare {
		f(s.srv)
	}
	s.listen(t, "127.0.0.1:0")
	t.Cleanup(s.srv.Close)
	return s
}

func holding(r *trust.KeyRing) Identity {
	return Identity{Role: wire.RoleClient, KeyRing: r, Incarnation: 1}
}

func (s *site) client(id Identity) *Client {
	c := NewClient(id, ClientOptions{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return tapped{c, s}, err
	}})
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) call(c *Client, m wire.Message) error { return c.Call(s.t.Context(), s.addr, m, nil) }

func (s *site) must(c *Client, m wire.Message) {
	s.t.Helper()
	if err := s.call(c, m); err != nil {
		s.t.Fatal(err)
	}
}

type tapped struct {
	net.Conn
	s *site
}

func (c tapped) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.s.received = append(c.s.received, p[:n]...)
	return n, err
}

func (c tapped) Write(p []byte) (int, error) {
	c.s.mu.Lock()
	c.s.sent = append(c.s.sent, p...)
	c.s.mu.Unlock()
	if f := c.s.meddle.Swap(nil); f != nil {
		_, err := c.Conn.Write((*f)(bytes.Clone(p)))
		return len(p), err
	}
	return c.Conn.Write(p)
}

func TestWhoMayBeWhoAndAskForWhat(t *testing.T) {
	s := newSite(t, ServerOptions{})
	node := func(r *trust.KeyRing) Identity { return Identity{Role: wire.RoleNode, Name: "a", KeyRing: r} }
	from := func(p string) Identity {
		return holding(s.Key("k", wire.Rights{From: []netip.Prefix{netip.MustParsePrefix(p)}}))
	}
	key, admin, token := s.Key("a", wire.Rights{}), s.Key("a", wire.Rights{Admin: true}), new(wire.Token)
	s.srv.id.KeyRing.Invite(token)
	open, vetted, other := &wire.GetAttr{}, &wire.GetAttr{Inode: 1}, &wire.Raft{}
	for name, c := range map[string]struct {
		id   Identity
		m    wire.Message
		want error
		says string
	}{
		"the secret as a node":   {testID, other, nil, ""},
		"a node":                 {node(s.Node("a")), other, nil, ""},
		"a node as a client":     {holding(s.Node("a")), other, nil, ""},
		"a node as another":      {node(s.Node("b")), open, ashlar.Auth, "as node"},
		"an admin":               {holding(admin), vetted, nil, ""},
		"an admin as a node":     {node(admin), open, ashlar.Auth, "as node"},
		"a key":                  {holding(key), open, nil, ""},
		"a key that is vetted":   {holding(key), vetted, ashlar.NotExist, ""},
		"a key beyond its kinds": {holding(key), other, ashlar.Auth, "--admin"},
		"a key at home":          {from("127.0.0.0/8"), open, nil, ""},
		"a key abroad":           {from("10.0.0.0/8"), open, ashlar.Auth, "not from 127.0.0.1"},
		"a foreign key":          {holding(trusttest.New(t, nil).Key("k", wire.Rights{})), open, ashlar.Auth, "a different cluster"},
		"a foreign secret":       {Identity{Cluster: ashlar.ClusterID{9}, Secret: []byte("x")}, open, ashlar.WrongCluster, "cluster 09"},
		"a secret with a BOM":    {Identity{Secret: append([]byte("\ufeff"), testID.Secret...)}, open, ashlar.Auth, "byte order mark"},
		"a token":                {holding(trust.TokenKeyRing(token)), &wire.Join{}, nil, ""},
		"a token for more":       {holding(trust.TokenKeyRing(token)), open, ashlar.Auth, "only to join"},
		"a token as a node":      {node(trust.TokenKeyRing(token)), &wire.Join{}, ashlar.Auth, "as node"},
	} {
		runs := s.runs.Load()
		err := s.call(s.client(c.id), c.m)
		if !errors.Is(err, c.want) || err != nil && (!strings.Contains(err.Error(), c.says) || s.runs.Load() != runs) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestWhatIsWithdrawnEndsItsConnections(t *testing.T) {
	for name, c := range map[string]struct {
		keyRing  func(*site) *trust.KeyRing
		withdraw func(*site, *trust.KeyRing)
		want     ashlar.Kind
	}{
		"key k was revoked": {func(s *site) *trust.KeyRing { return s.Key("k", wire.Rights{}) }, (*site).Revoke, ashlar.Auth},
		"secret was retired": {
			func(*site) *trust.KeyRing { return trust.NewKeyRing(testID.Secret, nil) },
			func(s *site, _ *trust.KeyRing) { s.retire() }, ashlar.Auth,
		},
		"node n was revoked": {
			func(s *site) *trust.KeyRing { return s.Node("a") },
			func(s *site, _ *trust.KeyRing) { s.Revoke(s.srv.id.KeyRing) }, ashlar.Unreachable,
		},
	} {
		s := newSite(t, ServerOptions{})
		keyRing := c.keyRing(s)
		cli, done := s.client(holding(keyRing)), make(chan error)
		go func() { done <- s.call(cli, new(wire.Sync)) }()
		waitFor(t, func() bool { return s.runs.Load() == 1 })
		c.withdraw(s, keyRing)
		if err := <-done; err == nil {
			t.Errorf("%s: answered", name)
		}
		if err := s.call(cli, new(wire.GetAttr)); ashlar.KindOf(err) != c.want || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func (s *site) retire() { s.Change(func(t *wire.Trust) { t.SecretRetired = true }) }

func TestARevocationEndsAStandingConnection(t *testing.T) {
	for _, ofServer := range []bool{false, true} {
		s := newSite(t, ServerOptions{})
		keyRing := s.Node("a")
		cli := NewClient(holding(keyRing), ClientOptions{})
		defer cli.Close()
		w := must(cli.Stand(t.Context(), s.addr, new(wire.GetAttr)))
		if ofServer {
			keyRing = s.srv.id.KeyRing
		}
		s.Revoke(keyRing)
		<-w.Ended()
		waitFor(t, func() bool { return len(s.srv.standing()) == 0 })
	}
}

func TestACertificateTakesThePlaceOfTheSecretUnnoticed(t *testing.T) {
	s := newSite(t, ServerOptions{})
	id := holding(trust.NewKeyRing(testID.Secret, nil))
	id.Command = "mount"
	cli, done := s.client(id), make(chan error)
	go func() { done <- s.call(cli, new(wire.Sync)) }()
	waitFor(t, func() bool { return s.runs.Load() == 1 })
	old := s.srv.standing()[0]
	id.KeyRing.SetCredential(s.Node("a").Credential())
	waitFor(t, func() bool { p := s.srv.Peers()[0]; return p.Principal.Name == "a" && p.Command == "mount" })
	close(s.gate)
	if err := <-done; err != nil {
		t.Error(err)
	}
	waitFor(t, func() bool { s.must(cli, new(wire.Sync)); return old.ctx.Err() != nil })
	s.retire()
	s.must(cli, new(wire.Sync))
}

func TestPayloadsAreEncryptedIfEitherSideWantsIt(t *testing.T) {
	s := newSite(t, ServerOptions{})
	data := make([]byte, 100<<10)
	for i := range data {
		data[i] = byte(i) // as Read answers
	}
	check := func(who string, c *Client, readable bool) {
		t.Helper()
		s.must(c, &wire.Write{Len: uint32(len(data)), Data: data})
		var reply wire.ReadReply
		if err := c.Call(t.Context(), s.addr, &wire.Read{Len: uint32(len(data))}, &reply); err != nil || !bytes.Equal(reply.Data, data) {
			t.Fatal(who, err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if out, in := bytes.Contains(s.sent, data[:32]), bytes.Contains(s.received, data[:32]); out != readable || in != readable {
			t.Errorf("%s: what is written can be read: %v; what is read: %v", who, out, in)
		}
		s.sent, s.received = nil, nil
	}
	cli := s.client(holding(s.Key("k", wire.Rights{})))
	check("a key", cli, true)
	check("a key that encrypts", s.client(holding(s.Key("k", wire.Rights{Encrypt: true}))), false)
	ahead := s.Node("a")
	ahead.SetTrust(&wire.Trust{Version: 9, EncryptData: true})
	node := func(r *trust.KeyRing) *Client { return s.client(Identity{Role: wire.RoleNode, Name: "a", KeyRing: r}) }
	check("a node that has heard it first", node(ahead), false)
	restarted := s.Node("a")
	restarted.Restore(restarted.Stored())
	check("a node that has only its stored setting", node(restarted), false)
	restarted.SetTrust(restarted.Trust())
	check("a node whose stored setting was confirmed", node(restarted), true)
	check("a node that has not heard it yet", s.client(testID), false)
	conn := cli.existingTarget(s.addr).first(classData)
	for _, on := range []bool{true, false} {
		s.Change(func(t *wire.Trust) { t.EncryptData = on })
		waitFor(t, func() bool { return conn.link.privacy.asked.Load() == on })
		check("a connection that stands", cli, !on)
		check("a new one", s.client(holding(trust.NewKeyRing(testID.Secret, nil))), !on)
	}
}

func TestAServerEncryptsUntilItKnowsTheSetting(t *testing.T) {
	f, _ := refusals(t)
	l := dialLink(t, f.addr)
	must(connect(l, new(holding(trust.NewKeyRing(testID.Secret, nil))), classData))
	if !l.privacy.asked.Load() {
		t.Error("the server has not asked for encryption")
	}
}

func TestARequestThatWasMeddledWithEndsItsConnection(t *testing.T) {
	garbage := make(chan error, 1)
	s := newSite(t, ServerOptions{OnGarbage: func(_ string, err error) { garbage <- err }})
	for _, m := range []wire.Message{new(wire.GetAttr), new(wire.Write)} {
		for served, f := range []func([]byte) []byte{
			func(b []byte) []byte { b[len(b)/2]++; return b },
			func(b []byte) []byte { return append(b, b...) },
		} {
			cli := s.client(testID)
			s.must(cli, m)
			conns := s.srv.standing()
			runs, c := s.runs.Load(), conns[len(conns)-1]
			s.meddle.Store(&f)
			_ = s.call(cli, m)
			err := <-garbage
			waitFor(t, func() bool { c.mu.Lock(); defer c.mu.Unlock(); return c.ended && c.inflight == 0 })
			if n := int(s.runs.Load() - runs); err != errForged || n > served {
				t.Errorf("%T was served %d times: %v", m, n, err)
			}
		}
	}
}

func TestEachDirectionOfEachConnectionHasItsOwnKey(t *testing.T) {
	s, secrets := newSite(t, ServerOptions{}), map[string]bool{}
	for range 2 {
		l := dialLink(t, s.addr)
		must(connect(l, new(testID.withKeyRing()), classData))
		secrets[string(l.in.(*recordReader).key.secret)] = true
		secrets[string(l.out.(*recordWriter).key.secret)] = true
	}
	if len(secrets) != 4 {
		t.Errorf("%d keys", len(secrets))
	}
}

func TestAClientDoesNotFallBackFromTLS(t *testing.T) {
	s := newSite(t, ServerOptions{})
	s.meddle.Store(new(func(b []byte) []byte { return append([]byte{0}, b...) })) // the server then answers without TLS
	if err := s.call(s.client(testID), new(wire.GetAttr)); !errors.Is(err, ashlar.Unreachable) {
		t.Error(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes.Contains(s.sent, []byte(wire.Preface)) {
		t.Error("the client has sent a handshake without TLS")
	}
}

func TestANodeConnectsIfTheSecretIsRetiredDuringItsHandshake(t *testing.T) {
	s := newSite(t, ServerOptions{})
	keyRing, certificate := trust.NewKeyRing(testID.Secret, nil), s.Credential(wire.Principal{Kind: wire.PrincipalNode, Name: "a"})
	afterHello := func(hello []byte) []byte {
		keyRing.SetCredential(certificate)
		s.Change(func(t *wire.Trust) { t.SecretRetired = true })
		return hello
	}
	s.meddle.Store(&afterHello)
	s.must(s.client(Identity{Role: wire.RoleNode, Name: "a", KeyRing: keyRing}), &wire.GetAttr{})
}
