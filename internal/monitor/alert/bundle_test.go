package alert

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// largeBundle returns as many bytes of certificates as a distribution's bundle has, with comments and CRLF.
func largeBundle(t testing.TB) string {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	var b strings.Builder
	for n := int64(1); b.Len() < 230<<10; n++ {
		c := &x509.Certificate{SerialNumber: big.NewInt(n), Subject: pkix.Name{CommonName: strings.Repeat("x", 500)}}
		der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
		if err != nil {
			t.Fatal(err)
		}
		b.WriteString("# a comment\n" + string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	}
	return strings.ReplaceAll(b.String(), "\n", "\r\n")
}

func TestAWholeCABundleVerifiesAServerAndIsRemovedWithItsReceiver(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	w := &world{t: t}
	r := Receiver{Name: "r", Kind: Webhook, Format: Formats[0], Authorities: largeBundle(t) + authorityOf(server)}
	w.must(w.config().Add(t.Context(), &w.docs, testSecret, &r, Credentials{URL: server.URL}))
	conf := w.config()
	if conf.Receivers[0].check() == nil {
		t.Error("without its bundle, the receiver falls back to the system's CAs")
	}
	w.must(conf.LoadBundles(t.Context(), &w.docs))
	p, err := parsePayload(encode(payload{conf.Receivers[0], *about("x")}))
	w.must(err)
	_, err = (&Node{Secret: func() []byte { return testSecret }}).send(t.Context(), &p.Receiver, &p.Message)
	w.must(err)
	w.must(w.config().Remove(t.Context(), &w.docs, "r"))
	if left, _, err := w.docs.Documents(t.Context(), bundlePrefix); err != nil || len(left) > 0 {
		t.Errorf("%d pieces are left: %v", len(left), err)
	}
}

func TestANodeWithoutALeaderStillHasTheCABundle(t *testing.T) {
	bundle := largeBundle(t)
	inWorld(t, func(w *world) {
		w.add(Receiver{Name: "public", Authorities: bundle})
		w.pass(minute)
		w.kill("n1", "n2", "n3")
		w.elect("")
		w.start("n2")
		w.pass(2 * minute)
		w.told("public", "no_leader begins")
	})
}

func FuzzCAFile(f *testing.F) {
	for _, text := range []string{"", "text", "-----BEGIN PRIVATE KEY-----", largeBundle(f)[:5000]} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		once, err := certificatesOf(text)
		if twice, again := certificatesOf(once); err == nil && (again != nil || twice != once || (once == "") != (text == "")) {
			t.Errorf("%q becomes %q, then %q: %v", text, once, twice, again)
		}
	})
}
