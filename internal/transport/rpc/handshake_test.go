package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// refusals is a server that notes whom it refused.
func refusals(t testing.TB) (f *fixture, refused func() error) {
	var mu sync.Mutex
	var last error
	f = &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{OnGarbage: func(_ string, err error) {
		mu.Lock()
		last = err
		mu.Unlock()
	}})
	f.handle()
	f.listen(t, "127.0.0.1:0")
	t.Cleanup(f.srv.Close)
	return f, func() error {
		mu.Lock()
		defer mu.Unlock()
		return last
	}
}

func TestAHandshakeIsRefusedWithAReasonOnBothSides(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Identity)
		want   ashlar.Kind
		says   string
	}{
		"client of 0.14.0": {func(id *Identity) {
			id.Role, id.Build = wire.RoleClient, &wire.Build{Minor: 14, Capability: 15}
		}, ashlar.Auth, "(0.14.0) is too old for this cluster; install release " + wire.ThisBuild().String()},
		"client of 0.11.0": {func(id *Identity) { id.Role, id.Build = wire.RoleClient, &wire.Build{} }, ashlar.Auth, "(before 0.12.0) is too old"},
		"node of 0.14.0": {func(id *Identity) {
			id.Role, id.Build = wire.RoleNode, &wire.Build{Minor: 14, Capability: 15}
		}, ashlar.Version, "node's release (0.14.0) is too old"},
		"secret":  {func(id *Identity) { id.Secret = []byte("wrong") }, ashlar.Auth, "secret"},
		"cluster": {func(id *Identity) { id.Cluster[0]++ }, ashlar.WrongCluster, "cluster 02"},
		"history": {func(id *Identity) { id.History = 2 }, ashlar.WrongCluster, "history"},
		"role":    {func(id *Identity) { id.Role = 9 }, ashlar.Invalid, "role 9"},
	} {
		t.Run(name, func(t *testing.T) {
			f, refused := refusals(t)
			id := testID
			c.change(&id)
			if _, err := connect(dialLink(t, f.addr), new(id.withKeyRing()), classControl); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("client: %v", err)
			}
			waitFor(t, func() bool { return refused() != nil })
			if err := refused(); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("server: %v", err)
			}
		})
	}
}

// previousBuild is release 0.15.0.
var previousBuild = wire.Build{Minor: 15, Capability: wire.MinPeerCapability}

func TestPeersOfThePreviousReleaseAreServed(t *testing.T) {
	f, _ := refusals(t)
	for _, role := range []wire.Role{wire.RoleClient, wire.RoleNode} {
		id := testID
		id.Role, id.Build = role, &previousBuild
		if server, err := connect(dialLink(t, f.addr), new(id.withKeyRing()), classControl); err != nil || server.Build != wire.ThisBuild() {
			t.Errorf("role %d: got the server %+v, %v", role, server, err)
		}
	}
}

func TestOnlyNodesAndTheUpgradeCheckConnectToANodeOfThePreviousRelease(t *testing.T) {
	id := testID
	id.Build = &previousBuild
	f := &fixture{srv: NewServer(id, ServerOptions{})}
	f.listen(t, "127.0.0.1:0")
	t.Cleanup(f.srv.Close)
	for name, c := range map[string]struct {
		role  wire.Role
		opts  ClientOptions
		class class
		want  error
	}{
		"a node":              {wire.RoleNode, ClientOptions{}, classRaft, nil},
		"a command":           {wire.RoleClient, ClientOptions{}, classControl, ashlar.Version},
		"I/O":                 {wire.RoleClient, ClientOptions{}, classData, ashlar.NotReady},
		"a service of a node": {wire.RoleClient, ClientOptions{Local: NewLocal()}, classControl, ashlar.NotReady},
		"the upgrade check":   {wire.RoleClient, ClientOptions{AcceptOutdated: true}, classControl, nil},
		"I/O of that check":   {wire.RoleClient, ClientOptions{AcceptOutdated: true}, classData, ashlar.NotReady},
	} {
		id := testID
		id.Role = c.role
		cli := NewClient(id, c.opts)
		conn, err := cli.dial(t.Context(), f.addr, c.class)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		if err == nil {
			_ = conn.conn.Close()
		}
		cli.Close()
	}
}

func anybody(*Peer) error { return nil }

func dialLink(t *testing.T, addr string) *link {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(time.Minute))
	return newLink(nc)
}

func TestACallToARefusingServerSaysWhy(t *testing.T) {
	f, _ := refusals(t)
	id := testID
	id.Secret = []byte("wrong")
	cli := NewClient(id, ClientOptions{})
	defer cli.Close()
	err := cli.Call(t.Context(), f.addr, &wire.GetAttr{}, new(wire.Entry))
	if !errors.Is(err, ashlar.Auth) || !errors.Is(err, ErrNotSent) {
		t.Errorf("%v", err)
	}
}

func TestAClientThatKnowsNothingButTheSecretIsLetIn(t *testing.T) {
	f, refused := refusals(t)
	cli := NewClient(Identity{Role: wire.RoleClient, Secret: testID.Secret}, ClientOptions{})
	defer cli.Close()
	if err := cli.Call(t.Context(), f.addr, &wire.GetAttr{}, new(wire.Entry)); err != nil || refused() != nil {
		t.Errorf("%v %v", err, refused())
	}
}

func TestAVersionThatNobodySpeaksIsRefused(t *testing.T) {
	h := wire.Hello{VersionMin: wire.VersionMax + 1, VersionMax: wire.VersionMax + 3, Role: wire.RoleNode, Features: wire.ThisBuild().Features()}
	if _, err := checkHello(&testID, &h); !errors.Is(err, ashlar.Version) {
		t.Errorf("%v", err)
	}
	h.VersionMin, h.VersionMax = wire.VersionMin, wire.VersionMax+3
	if v, err := checkHello(&testID, &h); err != nil || v != wire.VersionMax {
		t.Errorf("%d %v", v, err)
	}
}

func TestNoSecretIsNotASecret(t *testing.T) {
	nothing := Identity{Role: wire.RoleClient}.withKeyRing()
	f := &fixture{srv: NewServer(nothing, ServerOptions{})}
	f.listen(t, "127.0.0.1:0")
	defer f.srv.Close()
	if _, err := connect(dialLink(t, f.addr), &nothing, classControl); !errors.Is(err, ashlar.Auth) {
		t.Error(err)
	}
}

func TestAClientWithoutTLSIsToldToUpgrade(t *testing.T) {
	f, _ := refusals(t)
	l := dialLink(t, f.addr)
	old := Identity{Role: wire.RoleClient, Build: &wire.Build{}}
	if err := sendHandshake(l, []byte(wire.Preface), new(old.hello())); err != nil {
		t.Fatal(err)
	}
	if err := receiveHandshake(l, new(wire.HelloReply)); !errors.Is(err, ashlar.Auth) || !strings.Contains(err.Error(), "install release") {
		t.Error(err)
	}
}

func TestADeathNoticeOpensNoConnectionForRequests(t *testing.T) {
	notices := make(chan wire.DeathNotice, 1)
	s := newSite(t, ServerOptions{}, func(s *Server) { s.HandleDeathNotices(func(n *wire.DeathNotice) { notices <- *n }) })
	want := wire.DeathNotice{Process: 7, Token: [32]byte{1, 2, 3}}
	l := dialLink(t, s.addr)
	l.Write(slices.Concat([]byte(wire.Preface), must(newFrame(header{}, &want)).head, must(newFrame(header{id: 1}, new(wire.GetAttr))).head))
	if got := <-notices; got != want {
		t.Errorf("received %v", got)
	}
	if answer, _ := io.ReadAll(l); len(answer) > 0 || s.runs.Load() != 0 {
		t.Errorf("%d requests were served, and the answer is %q", s.runs.Load(), answer)
	}
}

func TestGarbageIsRefusedAndDoesNoHarm(t *testing.T) {
	f, refused := refusals(t)
	for _, in := range [][]byte{
		[]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		append([]byte(wire.Preface), bytes.Repeat([]byte{0xff}, 100)...),
		append([]byte(wire.Preface), make([]byte, 100)...),
		append([]byte("ASHLAR9\n"), make([]byte, 100)...),
	} {
		nc, err := net.Dial("tcp", f.addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = nc.Write(in)
		_ = nc.SetReadDeadline(time.Now().Add(5 * time.Second))
		out, _ := io.ReadAll(nc) // a reset is fine too
		if len(out) > 0 && !bytes.Contains(out, []byte("Ashlar protocol")) && !bytes.Contains(out, []byte("limits")) {
			t.Errorf("%q is answered with %q", in, out)
		}
		_ = nc.Close()
	}
	if err := refused(); !errors.Is(err, ashlar.Version) {
		t.Errorf("%v", err)
	}
	cli := NewClient(testID, ClientOptions{})
	defer cli.Close()
	if err := cli.Call(t.Context(), f.addr, &wire.GetAttr{}, new(wire.Entry)); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestAServerOfSomethingElseIsNamedAsSuch(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte("SSH-2.0-OpenSSH_9.9 and then a line that is long enough\r\n"))
			_, _ = io.Copy(io.Discard, c)
			_ = c.Close()
		}
	}()
	cli := NewClient(testID, ClientOptions{})
	defer cli.Close()
	if err := cli.Call(t.Context(), ln.Addr().String(), &wire.GetAttr{}, nil); err == nil || !strings.Contains(err.Error(), "belong to an Ashlar node") {
		t.Errorf("%v", err)
	}
}

func TestTicketsAreBoundToTheSecret(t *testing.T) {
	tk := &wire.Ticket{Cluster: testID.Cluster, History: 1, Session: 5, Incarnation: 6, Expires: 7}
	b := SignTicket([]byte("s"), tk)
	got, err := OpenTicket([]byte("s"), b)
	if err != nil || *got != *tk {
		t.Fatalf("%+v %v", got, err)
	}
	if _, err := OpenTicket([]byte("x"), b); !errors.Is(err, ashlar.Auth) {
		t.Errorf("%v", err)
	}
	for i := range b {
		bad := bytes.Clone(b)
		bad[i] ^= 1
		if _, err := OpenTicket([]byte("s"), bad); !errors.Is(err, ashlar.Auth) {
			t.Errorf("byte %d changed: %v", i, err)
		}
		if _, err := OpenTicket([]byte("s"), b[:i]); !errors.Is(err, ashlar.Auth) {
			t.Errorf("cut at %d: %v", i, err)
		}
	}
}

// feed is a net.Conn that reads from memory and swallows what is written.
type feed struct {
	net.Conn
	r io.Reader
}

func (f feed) Read(p []byte) (int, error)       { return f.r.Read(p) }
func (f feed) Write(p []byte) (int, error)      { return len(p), nil }
func (f feed) Close() error                     { return nil }
func (f feed) SetDeadline(time.Time) error      { return nil }
func (f feed) SetReadDeadline(time.Time) error  { return nil }
func (f feed) SetWriteDeadline(time.Time) error { return nil }
func (f feed) RemoteAddr() net.Addr             { return &net.TCPAddr{} }

func fed(in []byte) *link { return newLink(feed{r: bytes.NewReader(in)}) }

// recorded is a feed that keeps what is written.
type recorded struct {
	feed
	w io.Writer
}

func (r recorded) Write(p []byte) (int, error) { return r.w.Write(p) }

func FuzzHandshake(f *testing.F) {
	hello, _ := newFrame(header{}, &wire.Hello{Role: wire.RoleClient, VersionMin: 1, VersionMax: 1})
	reply, _ := newFrame(header{}, &wire.HelloReply{Version: 1, Name: "x"})
	no, _ := newFrame(header{flags: wire.FlagError | wire.FlagResponse}, errorMessage(ashlar.Auth))
	f.Add(append([]byte(wire.Preface), hello.head...))
	f.Add(append([]byte(wire.Preface), no.head...))
	f.Add(append([]byte(wire.Preface), must(newFrame(header{}, &wire.DeathNotice{Process: 1})).head...))
	f.Add(reply.head)
	f.Add(no.head)
	id := testID.withKeyRing()
	var first, second bytes.Buffer // flights of TLS
	_, _ = connect(newLink(recorded{feed{r: &second}, &first}), &id, classData)
	f.Add(bytes.Clone(first.Bytes()))
	_, _, _ = accept(newLink(recorded{feed{r: &first}, &second}), &id, anybody)
	f.Add(second.Bytes())
	f.Fuzz(func(t *testing.T, in []byte) {
		if peer, _, _ := accept(fed(in), &id, anybody); peer != nil {
			t.Error("let in without knowing the nonce")
		}
		if _, err := connect(fed(in), &id, classControl); err == nil {
			t.Error("trusted without knowing the nonce")
		}
	})
}

func FuzzServerAndClientFrames(f *testing.F) {
	for _, m := range []wire.Message{&wire.GetAttr{Inode: 1}, &wire.Write{Len: 3, Data: []byte("abc")}, &wire.Raft{}, &wire.StatFS{}} {
		fr, _ := newFrame(header{id: 1}, m)
		f.Add(fr.head)
		fr, _ = newFrame(header{id: 1, flags: wire.FlagResponse}, m)
		f.Add(fr.head)
	}
	big := make([]byte, wire.HeaderSize)
	binary.LittleEndian.PutUint32(big, wire.BodyMax+1)
	f.Add(big)
	srv := NewServer(testID, ServerOptions{})
	fx := &fixture{srv: srv, gate: make(chan struct{})}
	close(fx.gate)
	fx.handle()
	f.Cleanup(srv.Close)
	cli := NewClient(testID, ClientOptions{})
	f.Cleanup(cli.Close)
	f.Fuzz(func(t *testing.T, in []byte) {
		sc := newServerConn(srv, &Peer{}, fed(in))
		var tasks sync.WaitGroup
		tasks.Go(sc.w.run)
		sc.readLoop()
		cc := newClientConn(cli, "x", &Peer{}, fed(in))
		k := &call{reply: new(wire.ReadReply), done: make(chan error, 1)}
		cc.calls[1] = k
		tasks.Go(cc.w.run)
		cc.readLoop()
		<-k.done
		tasks.Wait()
	})
}

func TestNothingWrittenIsNotALocalServer(t *testing.T) {
	var l *Local
	if l.find("x") != nil {
		t.Error("a nil registry knows an address")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	f := newFixture(t, true)
	if err := f.cli.Call(ctx, f.addr, &wire.GetAttr{}, nil); !errors.Is(err, ashlar.Canceled) {
		t.Errorf("%v", err)
	}
}
