package console

import (
	"bufio"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestStrangersMakeRoomAndWhoSignedInStays(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &Port{Connections: 4, Logger: quiet, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/in" {
			admit(r)
		}
	})}
	ended := make(chan error)
	go func() { ended <- p.serve(t.Context(), ln) }()
	t.Cleanup(func() { <-ended })
	dial := func() net.Conn {
		c, err := net.Dial("tcp", ln.Addr().String())
		must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	get := func(c net.Conn, path string) error {
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: n1\r\n\r\n", path)
		_, err := http.ReadResponse(bufio.NewReader(c), nil)
		return err
	}
	in, silent, stranger := dial(), dial(), dial()
	must(t, get(in, "/in"))
	must(t, get(stranger, "/"))
	for range 20 {
		dial()
		must(t, get(dial(), "/"))
	}
	must(t, get(in, "/in"))
	if get(silent, "/") == nil || get(stranger, "/") == nil {
		t.Error("a stranger has kept a place")
	}
}

func TestARenewedCertificateIsShownOnceItIsWhole(t *testing.T) {
	file := filepath.Join(t.TempDir(), "both.pem")
	renew := func(name string) {
		public, private, _ := ed25519.GenerateKey(nil)
		c := &x509.Certificate{DNSNames: []string{name}}
		der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
		must(t, err)
		key, _ := x509.MarshalPKCS8PrivateKey(private)
		must(t, os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
	}
	synctest.Test(t, func(t *testing.T) {
		get := CertificateFiles(file, file, quiet)
		shows := func(want string) {
			t.Helper()
			<-time.After(certificateAge)
			if c, err := get(); err != nil || c.Leaf.DNSNames[0] != want {
				t.Errorf("%s is not shown: %v", want, err)
			}
		}
		if _, err := get(); err == nil {
			t.Error("a certificate without a file")
		}
		renew("old")
		shows("old")
		must(t, os.Truncate(file, 100))
		shows("old")
		renew("new")
		shows("new")
	})
}
