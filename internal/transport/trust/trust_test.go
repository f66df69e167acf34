package trust_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var secret = []byte("the secret of a cluster")

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// serve has a key ring accept the connection that dial is given.
func serve(server *trust.KeyRing, dial func(net.Conn)) (wire.Principal, error) {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		c := must(net.Dial("tcp", ln.Addr().String()))
		defer c.Close()
		dial(c)
	}()
	c := must(ln.Accept())
	_, h, err := server.Server(c)
	c.Close()
	<-done
	return h, err
}

func TestWhoKnowsWhom(t *testing.T) {
	ours, theirs := trusttest.New(t, secret), trusttest.New(t, []byte("that of another one"))
	n1, fresh, web := ours.Node("n1"), trust.NewKeyRing(secret, nil), ours.Key("web", wire.Rights{})
	good, ended := &wire.Token{Secret: [16]byte{1}}, &wire.Token{Secret: [16]byte{2}}
	n1.Invite(good)
	_, end := n1.Invite(ended)
	end()
	retired := trusttest.New(t, secret)
	retired.Change(func(t *wire.Trust) { t.SecretRetired = true })
	for name, test := range map[string]struct {
		client, server *trust.KeyRing
		as             string // what each takes the other for
		refusal        error
	}{
		"two nodes":                        {ours.Node("n2"), n1, "node:n2 node:n1", nil},
		"a key":                            {web, n1, "web node:n1", nil},
		"the secret":                       {fresh, n1, "secret secret", nil},
		"a node, at a new one":             {n1, fresh, "secret secret", nil},
		"a token":                          {trust.TokenKeyRing(good), n1, "token token", nil},
		"a token that is over":             {trust.TokenKeyRing(ended), n1, "", ashlar.Auth},
		"a key, at a new node":             {web, fresh, "", ashlar.NotReady},
		"a key of another cluster":         {theirs.Key("web", wire.Rights{}), n1, "", ashlar.Auth},
		"a node of another cluster":        {theirs.Node("n2"), n1, "", ashlar.Auth},
		"a server with a client's key":     {n1, web, "", ashlar.Auth},
		"a server with the retired secret": {retired.Node("n1"), fresh, "", ashlar.NotReady},
		"nothing":                          {trust.NewKeyRing(nil, nil), n1, "", ashlar.Auth},
	} {
		var server wire.Principal
		var refusal error
		client, err := serve(test.server, func(c net.Conn) { _, server, refusal = test.client.Client(c) })
		if !errors.Is(refusal, test.refusal) || (err == nil) != (test.refusal == nil) {
			t.Errorf("%s: the client says %v, the server %v; want %v", name, refusal, err, test.refusal)
		} else if as := client.String() + " " + server.String(); err == nil && as != test.as {
			t.Errorf("%s: known as %s, want %s", name, as, test.as)
		}
	}
}

func TestAServerDoesNotCountOnClientsToGiveUp(t *testing.T) {
	ours := trusttest.New(t, secret)
	n1, foreign := ours.Node("n1"), trusttest.New(t, secret).Node("n2").Certificate()
	var byAuthority string
	must(serve(n1, func(c net.Conn) {
		conn, _, _ := ours.Node("n2").Client(c)
		byAuthority = conn.ConnectionState().NegotiatedProtocol
	}))
	borrowed := tls.Certificate{Certificate: n1.Certificate().Certificate, PrivateKey: foreign.PrivateKey}
	for _, protocols := range [][]string{nil, {byAuthority}, {"ashlar/secret"}, {"ashlar/unknown"}, {"ashlar/not-yet"}} {
		for _, shown := range [][]tls.Certificate{nil, {*foreign}, {borrowed}} {
			if h, err := serve(n1, func(c net.Conn) {
				_ = tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: protocols, Certificates: shown}).Handshake()
			}); err == nil {
				t.Errorf("%v: let in as %v", protocols, h)
			}
		}
	}
}

func TestWhoIsAdmitted(t *testing.T) {
	c := trusttest.New(t, secret)
	n1 := c.Node("n1")
	web := c.Key("web", wire.Rights{From: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fe80::/64")}})
	h := &web.Credential().Principal
	for addr, want := range map[string]bool{"10.1.2.3:1": true, "[::ffff:10.1.2.3]:1": true, "[fe80::1%eth0]:1": true, "11.1.2.3:1": false, "pipe": false} {
		if err := n1.Admits(h, addr); (err == nil) != want {
			t.Errorf("from %s: %v", addr, err)
		}
	}
	before := n1.Trust()
	c.Revoke(web)
	c.Change(func(t *wire.Trust) { t.SecretRetired = true })
	n1.SetTrust(before) // an answer that comes late
	for _, h := range []*wire.Principal{h, {}} {
		if err := n1.Admits(h, "10.1.2.3:1"); !errors.Is(err, ashlar.Auth) {
			t.Errorf("%v: %v", h, err)
		}
	}
}

func TestDatesAreForOthers(t *testing.T) {
	a, hosts := must(trust.NewAuthority(ashlar.ClusterID{1})), []string{"nas.example", "192.0.2.1"}
	issue := func(at time.Time) *trust.Credential {
		key := must(trust.NewKeyPair())
		q := &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: "n"}, PublicKey: key.Public, Hosts: hosts}
		return must(trust.NewCredential(key, must(a.Issue(q, at)), a.Certificate()))
	}
	now := time.Now()
	past, present, future := issue(now.AddDate(-10, 0, 0)), issue(now), issue(now.AddDate(10, 0, 0))
	if _, err := serve(trust.NewKeyRing(nil, past), func(c net.Conn) { _, _, _ = trust.NewKeyRing(nil, future).Client(c) }); err != nil {
		t.Error(err)
	}
	if past.Serves(now, nil) || future.Serves(now, nil) || present.Serves(now.AddDate(0, 9, 0), nil) || present.Serves(now, []string{"192.0.2.2"}) {
		t.Error("a certificate is not renewed")
	}
	if !present.Serves(now.AddDate(0, 7, 0), hosts) {
		t.Error("a good certificate is renewed")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trust.CertificateText(a.Certificate()))
	for _, host := range hosts {
		if _, err := trust.NewKeyRing(nil, present).Certificate().Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil {
			t.Error(err)
		}
	}
}

func TestTheAuthorityOpensByItsSecretAlone(t *testing.T) {
	a := must(trust.NewAuthority(ashlar.ClusterID{1}))
	sealed := must(a.EncryptKey(secret))
	if opened := must(trust.OpenAuthority(a.Certificate(), sealed, secret)); !bytes.Equal(must(opened.GrantKey()), must(a.GrantKey())) {
		t.Error("it is another")
	}
	if _, err := trust.OpenAuthority(a.Certificate(), sealed, secret[1:]); !errors.Is(err, ashlar.Auth) {
		t.Error(err)
	}
}

func TestTextsAreReadAsPeopleSaveThem(t *testing.T) {
	n1 := trusttest.New(t, secret).Node("n1")
	text := string(must(n1.Credential().Text(n1.Trust())))
	for _, s := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", " \r\n  "), strings.TrimSpace(text)} {
		c, got, err := trust.Parse([]byte(s))
		if err != nil || c.Principal.ID != n1.Credential().Principal.ID || !bytes.Equal(got.GrantKey, n1.Trust().GrantKey) {
			t.Errorf("%q: %v", s, err)
		}
	}
	for _, cut := range []int{100, len(text) / 2, len(text) - 50} {
		if _, _, err := trust.Parse([]byte(text[:cut])); err == nil {
			t.Errorf("%d bytes of %d are taken", cut, len(text))
		}
	}
	want := &wire.Token{Addr: "[2001:db8::1]:9500", Secret: [16]byte{7}}
	token := must(trust.FormatToken(want))
	for _, s := range []string{token, strings.ToUpper(token), "\ufeff " + token[:30] + "\r\n" + token[30:] + "\r\n"} {
		if got, err := trust.ParseToken(s); err != nil || *got != *want {
			t.Errorf("%q: %v, %v", s, got, err)
		}
	}
	for _, s := range []string{"", token[:len(token)-2], token[:20] + "z" + token[21:]} {
		if _, err := trust.ParseToken(s); !errors.Is(err, ashlar.Invalid) {
			t.Errorf("%q: %v", s, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	n1 := trusttest.New(f, secret).Node("n1")
	f.Add(must(n1.Credential().Text(n1.Trust())))
	f.Add(n1.Certificate().Certificate[0])
	f.Add(must(rotating(trusttest.New(f, secret), trusttest.New(f, secret)).Stored().Text()))
	f.Add(must(must(vouched(n1.Credential(), "n2")).Text(nil)))
	f.Fuzz(func(t *testing.T, text []byte) {
		if h, err := n1.Principal([][]byte{text}); err == nil && h.Name != "n1" {
			t.Errorf("nobody signed %v", h)
		}
		c, state, err := trust.Parse(text)
		if err != nil {
			return
		}
		if again, _, err := trust.Parse(must(c.Text(state))); err != nil || !reflect.DeepEqual(again.Principal, c.Principal) {
			t.Errorf("not read again: %v", err)
		}
	})
}

func FuzzParseToken(f *testing.F) {
	f.Add(must(trust.FormatToken(&wire.Token{Addr: "10.0.0.1:9500"})))
	f.Fuzz(func(t *testing.T, s string) {
		if token, err := trust.ParseToken(s); err == nil && *must(trust.ParseToken(must(trust.FormatToken(token)))) != *token {
			t.Errorf("%q is not read again", s)
		}
	})
}
