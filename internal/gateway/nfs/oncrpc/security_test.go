package oncrpc

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5/krb5test"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
)

// secure answers with the principal, whether there is TLS, and what it is asked. It welcomes user 5.
type secure struct {
	certificate *tls.Certificate
	keytab      atomic.Pointer[krb5.Keytab]
	file        []byte
}

func newSecure(t *testing.T) *secure {
	h := &secure{certificate: trusttest.New(t, nil).Node("n1").Certificate(), file: krb5test.Keytab(t, "password")}
	h.rekey(t)
	return h
}

func (h *secure) rekey(t *testing.T) {
	k, err := krb5.ParseKeytab(h.file, "nfs")
	if err != nil {
		t.Fatal(err)
	}
	h.keytab.Store(k)
}

func (h *secure) Certificate() *tls.Certificate  { return h.certificate }
func (h *secure) Identify([][]byte) (any, error) { return nil, errors.New("unknown") }
func (h *secure) Keytab() *krb5.Keytab           { return h.keytab.Load() }
func (h *secure) Welcomes(c *Call) bool          { return c.UID == 5 }

func (h *secure) Serve(_ context.Context, c *Call, args *xdr.Reader, results *xdr.Writer) Status {
	results.Text(c.Principal.Name)
	results.Bool(c.Conn.TLS)
	results.Raw(args.Left())
	return Success
}

// ask sends a call, and returns its answer from reply_stat on; nil if the connection ends instead.
func ask(t *testing.T, c net.Conn, call []byte) []byte {
	t.Helper()
	c.Write(call)
	b, err := readRecord(bufio.NewReader(c), nil, 1<<20)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	} else if err != nil {
		return nil
	}
	return b[8:]
}

func expect(t *testing.T, what string, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Errorf("%s: %.80x, want %.80x", what, got, want)
	}
}

func opaque(b []byte) []byte {
	var w xdr.Writer
	w.Opaque(b)
	return w.Bytes()
}

// initiator is a client with a context.
type initiator struct {
	*krb5test.Client
	t      *testing.T
	c      net.Conn
	handle []byte
}

func initCall(token []byte) []byte {
	return record(words(9, 0, 2, 7, 1, 0, AuthGSS, 20, gssVersion, gssInit, 0, 0, 0, AuthNone, 0), opaque(token))
}

// RFC 2203, 5.2.3.1.
func initiate(t *testing.T, h *secure) *initiator {
	x := &initiator{Client: krb5test.Begin(t, h.file, krb5test.Ticket{}), t: t, c: listenWith(t, h)}
	r := xdr.NewReader(ask(t, x.c, initCall(x.Token)))
	expect(t, "the verifier", r.Fixed(8), words(replyAccepted, AuthGSS))
	verifier := r.Opaque(authBytesMax)
	r.Uint32()
	x.handle = r.Opaque(authBytesMax)
	expect(t, "the statuses", r.Fixed(12), words(gssComplete, 0, windowCalls))
	x.Finish(r.Opaque(tokenMax))
	x.Verify(words(windowCalls), verifier)
	return x
}

func (x *initiator) call(procedure, seq uint32, s Service, body []byte) []byte {
	header := append(words(9, 0, 2, 7, 1, 0, AuthGSS), opaque(append(words(gssVersion, procedure, seq, uint32(s)), opaque(x.handle)...))...)
	return record(header, words(AuthGSS), opaque(x.MIC(header)), body)
}

func (x *initiator) protect(seq uint32, s Service, args []byte) []byte {
	b := append(words(seq), args...)
	if s == Privacy {
		return opaque(x.Wrap(b, 0, 0))
	}
	return append(opaque(b), opaque(x.MIC(b))...)
}

// do makes a call that is accepted.
func (x *initiator) do(procedure, seq uint32, s Service, body []byte, want Status) *xdr.Reader {
	x.t.Helper()
	r := xdr.NewReader(ask(x.t, x.c, x.call(procedure, seq, s, body)))
	expect(x.t, "the verifier", r.Fixed(8), words(replyAccepted, AuthGSS))
	x.Verify(words(seq), r.Opaque(authBytesMax))
	expect(x.t, "the status", r.Fixed(4), words(uint32(want)))
	return &r
}

// RFC 2203, 5.3.2, 5.3.3.2 and 5.3.3.4.
func TestResultsAreProtectedAsArgumentsAre(t *testing.T) {
	x, data := initiate(t, newSecure(t)), bytes.Repeat([]byte("data"), 100000)
	want := slices.Concat(opaque([]byte("alice@EXAMPLE.TEST")), words(0), data)
	expect(t, "krb5", x.do(gssData, 0, Authentication, data, Success).Left(), want)
	r := x.do(gssData, 2, Integrity, x.protect(2, Integrity, data), Success)
	got := r.Opaque(1 << 20)
	x.Verify(got, r.Opaque(authBytesMax))
	expect(t, "krb5i", got, append(words(2), want...))
	expect(t, "krb5p", x.Unwrap(x.do(gssData, 1, Privacy, x.protect(1, Privacy, data), Success).Opaque(1<<20)), append(words(1), want...))
	for _, s := range []Service{Integrity, Privacy} {
		seq := 10 * uint32(s)
		changed := x.protect(seq, s, data)
		changed[100]++
		x.do(gssData, seq, s, changed, MalformedArgs)
		x.do(gssData, seq+1, s, x.protect(seq, s, data), MalformedArgs)
		x.do(gssData, seq+2, s, data, MalformedArgs)
	}
}

// RFC 2203, 5.3.3.1, 5.3.3.3 and 5.4.
func TestCallsWithoutAGoodContextAreRefused(t *testing.T) {
	h := newSecure(t)
	good := func(x *initiator) []byte { return x.call(gssData, 7, Authentication, nil) }
	for name, c := range map[string]struct {
		why  uint32
		call func(*initiator) []byte
	}{
		"of another server": {credentialProblem, func(*initiator) []byte { return good(initiate(t, h)) }},
		"a changed header":  {credentialProblem, func(x *initiator) []byte { b := good(x); b[27]++; return b }},
		"destroyed":         {credentialProblem, func(x *initiator) []byte { x.do(gssDestroy, 1, Authentication, nil, Success); return good(x) }},
		"another keytab":    {credentialProblem, func(x *initiator) []byte { h.rekey(t); return good(x) }},
		"the last number":   {contextProblem, func(x *initiator) []byte { return x.call(gssData, sequenceMax, Authentication, nil) }},
		"no service":        {badCredentials, func(x *initiator) []byte { return x.call(gssData, 1, 4, nil) }},
	} {
		x := initiate(t, h)
		expect(t, name, ask(t, x.c, c.call(x)), words(replyDenied, deniedByAuth, c.why))
	}
	x := initiate(t, h)
	expect(t, "no ticket", ask(t, x.c, initCall([]byte("none"))), words(replyAccepted, AuthNone, 0, 0, 0, gssFailure, 0, windowCalls, 0))
	expect(t, "no keytab", ask(t, listen(t), initCall(x.Token)), words(replyDenied, deniedByAuth, badCredentials))
	x.do(gssData, 7, Authentication, nil, Success)
	expect(t, "sent again", ask(t, x.c, good(x)), nil)
}

func TestAContextEndsWithItsTicket(t *testing.T) {
	h := newSecure(t)
	s := NewServer(h, 1<<20, slog.New(slog.DiscardHandler))
	x := &initiator{Client: krb5test.Begin(t, h.file, krb5test.Ticket{OneWay: true}), c: connect(t, s)}
	c, _, err := h.Keytab().Accept(x.Token, netip.IPv6Loopback())
	if err != nil {
		t.Fatal(err)
	}
	c.Ends = c.Ends.Add(-70 * time.Minute)
	x.handle = []byte(s.contexts.add(c, "", h.Keytab()).handle)
	expect(t, "late", ask(t, x.c, x.call(gssData, 1, Authentication, nil)), words(replyDenied, deniedByAuth, contextProblem))
}

func FuzzWindow(f *testing.F) {
	f.Add(words(0, 0, 5, 3, 3, windowCalls+3, 4, 3, 2, 5, 3*windowCalls+4, 2*windowCalls+5, 2*windowCalls+4))
	f.Fuzz(func(t *testing.T, b []byte) {
		var w window
		seen, highest := map[uint32]bool{}, uint32(0)
		for r := xdr.NewReader(b); len(r.Left()) >= 4; {
			seq := r.Uint32() % (8 * windowCalls)
			if highest = max(highest, seq); w.take(seq) != (!seen[seq] && highest-seq < windowCalls) {
				t.Fatalf("%d after %d is misjudged", seq, highest)
			}
			seen[seq] = true
		}
	})
}

func TestOldContextsAreEvicted(t *testing.T) {
	var all contexts
	busy, idle := all.add(nil, "", nil), all.add(nil, "", nil)
	all.use(busy, 0)
	all.use(idle, 0)
	for range 2 * unusedMax {
		all.add(nil, "", nil)
	}
	if len(all.byHandle) != unusedMax+2 || all.find([]byte(idle.handle)) == nil {
		t.Errorf("%d contexts after many that are never used", len(all.byHandle))
	}
	for n := range uint32(contextsMax) {
		all.use(all.add(nil, "", nil), 0)
		all.use(busy, n+1)
	}
	if len(all.byHandle) > contextsMax+unusedMax || all.find([]byte(busy.handle)) == nil || all.find([]byte(idle.handle)) != nil {
		t.Errorf("%d contexts, or not the right ones", len(all.byHandle))
	}
}

var (
	probe    = record(words(9, 0, 2, 7, 1, 0, authTLS, 0, AuthNone, 0))
	startTLS = slices.Concat(words(replyAccepted, AuthNone, 8), []byte("STARTTLS"), words(0))
	welcome  = record(words(9, 0, 2, 7, 1, 0), sys)
)

// RFC 9289, 4.1 and 5.
func TestAConnectionGoesOnInTLS(t *testing.T) {
	h, refused := newSecure(t), words(replyDenied, deniedByAuth, badCredentials)
	begin := func(conf *tls.Config) *tls.Conn {
		c := listenWith(t, h)
		expect(t, "before", ask(t, c, welcome), words(0, 0, 0, 0, 0, 0))
		expect(t, "the probe", ask(t, c, probe), startTLS)
		conf.InsecureSkipVerify = true
		return tls.Client(c, conf)
	}
	c := begin(&tls.Config{NextProtos: []string{"sunrpc"}})
	expect(t, "within", ask(t, c, welcome), words(0, 0, 0, 0, 0, 1))
	expect(t, "the protocol", []byte(c.ConnectionState().NegotiatedProtocol), []byte("sunrpc"))
	expect(t, "a second probe", ask(t, c, probe), refused)
	expect(t, "TLS 1.2", ask(t, begin(&tls.Config{MaxVersion: tls.VersionTLS12}), welcome), nil)
	expect(t, "HTTP", ask(t, begin(&tls.Config{NextProtos: []string{"h2"}}), welcome), nil)
	expect(t, "an unknown client", ask(t, begin(&tls.Config{Certificates: []tls.Certificate{*h.certificate}}), welcome), nil)
	expect(t, "no certificate", ask(t, listen(t), probe), refused)
	expect(t, "another procedure", ask(t, listenWith(t, h), record(words(9, 0, 2, 7, 1, 1, authTLS, 0, AuthNone, 0))), refused)
	expect(t, "a call behind the probe", ask(t, listenWith(t, h), slices.Concat(probe, welcome)), nil)
}

func TestUnwelcomeConnectionsAndHandshakesAreEvicted(t *testing.T) {
	for name, call := range map[string][]byte{"handshakes": probe, "strangers": record(words(9, 0, 2, 7, 1, 0, AuthNone, 0, 0, 0))} {
		t.Run(name, func(t *testing.T) {
			known := listenWith(t, newSecure(t))
			want := ask(t, known, welcome)
			dial := func() net.Conn {
				c, err := net.Dial("tcp", known.RemoteAddr().String())
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { c.Close() })
				c.SetDeadline(time.Now().Add(time.Minute))
				return c
			}
			first := dial()
			ask(t, first, call)
			for range halfOpenMax {
				ask(t, dial(), call)
			}
			first.SetDeadline(time.Now().Add(handshakeMax / 2))
			expect(t, "the oldest", ask(t, first, nil), nil)
			expect(t, "who was let in", ask(t, known, welcome), want)
			expect(t, "who comes now", ask(t, dial(), welcome), want)
		})
	}
}
