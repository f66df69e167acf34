//go:build integration

package address

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestALoginToTheConsoleFollowsItsAddress(t *testing.T) {
	c := exporting(t)
	addr := floating(public, 100)
	c.must("address", "add", addr.String()+"/24", "--interface", "eth0", "--home", "n1")
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM([]byte(c.must("trust", "authority")))
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: noticeMax, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: authority}, DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return c.dial(addr, 9425) },
	}}
	shows := func(path, want string) {
		t.Helper()
		harness.EventuallySucceeds(c.T, path+" shows "+want, func() error {
			r, err := browser.Get(fmt.Sprintf("http://%s:9425%s", addr, path)) // and is sent on to TLS
			if err != nil {
				return err
			}
			defer r.Body.Close()
			if page, _ := io.ReadAll(r.Body); r.TLS == nil || !strings.Contains(string(page), want) {
				return fmt.Errorf("%s has %s", r.Request.URL, page)
			}
			return nil
		})
	}
	shows("/metrics", "require the name and password")
	file := filepath.Join(t.TempDir(), "password")
	c.Check(os.WriteFile(file, []byte("\ufeffcorrect horse\r\n"), 0o600))
	c.must("console", "user", "add", "alice", "--role", "admin", "--password-file", file)
	harness.EventuallySucceeds(c.T, "alice is signed in", func() error {
		r, err := browser.PostForm(fmt.Sprintf("https://%s:9425/sign-in", addr), url.Values{"name": {"alice"}, "password": {"correct horse"}})
		if err != nil {
			return err
		}
		r.Body.Close()
		if !strings.Contains(c.must("console", "status"), "alice") {
			return fmt.Errorf("status %s", r.Status)
		}
		return nil
	})
	shows("/shares", public+"0/24")
	shows("/addresses", "Node n1")
	c.Check(c.Hosts[0].Node.Signal(syscall.SIGKILL))
	shows("/", "node n1 has been down")

	// The button of a row names the address as its command takes it.
	shows("/addresses", "/run/address/move?arg1="+addr.String()+"%2F24")
	r, err := browser.PostForm(fmt.Sprintf("https://%s:9425/run/address/set", addr), url.Values{"arg1": {addr.String() + "/24"}, "--pool": {"office"}})
	c.Check(err)
	r.Body.Close()
	c.says("office", "address", "list")
}
