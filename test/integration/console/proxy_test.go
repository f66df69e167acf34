//go:build integration

package console

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/browser"
)

// startNginx serves a console through TLS with the location block of the manual. It returns the URL and the certificate.
func (c *cluster) startNginx(t *testing.T, node string) (string, *x509.Certificate) {
	harness.Require(t, "nginx", "openssl")
	dir := t.TempDir()
	output(t, exec.Command("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=proxy", "-addext", "subjectAltName=IP:127.0.0.1",
		"-keyout", dir+"/key.pem", "-out", dir+"/certificate.pem"))
	manual, err := os.ReadFile("../../../docs/operations/console.md")
	check(t, err)
	location := regexp.MustCompile(`(?s)location / \{.*?\}`).FindString(string(manual))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	check(t, l.Close())
	conf := fmt.Sprintf(`daemon off; master_process off; pid %[1]s/pid; error_log stderr; events {}
http {
	access_log off;
	client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
	server { listen %[2]s ssl; ssl_certificate %[1]s/certificate.pem; ssl_certificate_key %[1]s/key.pem; %[3]s }
}`, dir, l.Addr(), strings.Replace(location, "http://127.0.0.1:9425", c.url(node), 1))
	check(t, os.WriteFile(dir+"/nginx.conf", []byte(conf), 0o600))
	p, err := harness.StartProcess(exec.Command("nginx", "-e", "stderr", "-c", dir+"/nginx.conf"), filepath.Join(dir, "log"))
	check(t, err)
	t.Cleanup(func() { p.Stop(syscall.SIGKILL) })
	c.Eventually("nginx listens", func() bool {
		check(t, p.Failure())
		conn, err := net.Dial("tcp", l.Addr().String())
		return err == nil && conn.Close() == nil
	})
	text, err := os.ReadFile(dir + "/certificate.pem")
	check(t, err)
	block, _ := pem.Decode(text)
	certificate, err := x509.ParseCertificate(block.Bytes)
	check(t, err)
	return "https://" + l.Addr().String(), certificate
}

// userAt signs in to n1 through a proxy.
func (c *cluster) userAt(t *testing.T, base string, trusted ...*x509.Certificate) *user {
	u := &user{browser.Start(t, trusted...), t, base}
	u.SignIn(strings.Replace(c.Ashlar("console", "login", "n1"), c.url("n1"), base, 1))
	return u
}

func TestTheConsoleWorksBehindATLSProxy(t *testing.T) {
	c := start(t, "--nodes", "1", "--s3")
	base, certificate := c.startNginx(t, "n1")
	u := c.userAt(t, base, certificate)

	u.Follow(`nav [href="/volumes"]`)
	c.Ashlar("volume", "create", "later")
	u.Sees("#volumes", "later")
	u.begin("bucket")
	u.Press("#q-volume", "main")
	u.fill("#q-name", "photos")
	u.submit()
	usesKey(t, u)
	u.form("export import")
	u.Choose("#arg1", "exports", []byte("/srv 127.0.0.1(rw)\n"+strings.Repeat("# a comment\n", 85000)))
	u.Press("[name='--map']", "/srv=later:/")
	u.submit()
	u.form("bucket set", "arg1=photos", "--public-read=true")
	u.confirm("anyone can read")
	u.Await(fmt.Sprintf("location.origin === %q", base))

	if got := output(t, exec.Command("curl", "-sk", "--noproxy", "*", "-o", os.DevNull, "-w", "%{http_code}", base+"/metrics")); got != "401" {
		t.Errorf("the metrics answer a client without a password with the status %s", got)
	}
	u.Follow(`[action="/sign-out"] button`)
	u.Open(base + "/volumes")
	u.Sees("label", "Password")
}

// usesKey writes and reads an object with the settings on the result page of the bucket task.
func usesKey(t *testing.T, u *user) {
	t.Helper()
	settings := u.text("Settings for the application")
	value := func(name string) string { return regexp.MustCompile(name + `: +(\S+)`).FindStringSubmatch(settings)[1] }
	id, secret, object := value("Access key"), value("Secret key"), value("Endpoint")+"/"+value("Bucket")+"/object"
	if got := curlS3(t, id, secret, object, "-X", "PUT", "-d", "data") + curlS3(t, id, secret, object); got != "data" {
		t.Errorf("the key reads %q", got)
	}
}

func TestASecondClickOnASlowLinkShowsTheFirstResult(t *testing.T) {
	c := start(t, "--nodes", "1", "--s3")
	console, err := url.Parse(c.url("n1"))
	check(t, err)
	var stall atomic.Bool
	stalled, link := make(chan struct{}, 1), httputil.NewSingleHostReverseProxy(console)
	link.ModifyResponse = func(r *http.Response) error { // the response to one submission never arrives
		if r.Request.Method == http.MethodPost && stall.CompareAndSwap(true, false) {
			stalled <- struct{}{}
			<-r.Request.Context().Done()
		}
		return nil
	}
	mux := http.NewServeMux()
	mux.Handle("/", link)
	mux.HandleFunc("/stalled", func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-stalled:
		case <-r.Context().Done():
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	u := c.userAt(t, server.URL)
	// The browser cannot be driven while it waits for a page, so the page itself clicks again.
	clickTwice := func() {
		t.Helper()
		stall.Store(true)
		u.Eval(`(window.left = true, fetch("/stalled").then(() => run.click()), setTimeout(() => run.click()))`)
		u.Await(`!window.left && document.querySelector(".error, #result .state:not(.busy)")`)
		u.Sees("#result .state", "Done")
	}

	u.begin("bucket")
	u.fill("#q-name", "photos")
	clickTwice()
	usesKey(t, u)

	u.form("key create", "arg1=app", "--s3=true", "--bucket=photos")
	clickTwice()
	u.Sees("#result", "AWS_SECRET_ACCESS_KEY")
}
