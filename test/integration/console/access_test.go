//go:build integration

package console

import (
	"crypto/tls"
	"crypto/x509"
	"html"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// visitor uses the console of a node as a browser without scripts does.
type visitor struct {
	*cluster
	http *http.Client
	base string
}

func (c *cluster) visitor(node string) *visitor {
	jar, _ := cookiejar.New(nil)
	return &visitor{c, &http.Client{Jar: jar, Timeout: harness.HangTimeout}, c.url(node)}
}

// link signs in by a link. Arguments are more of `ashlar console login`.
func (v *visitor) link(args ...string) (token string) {
	v.T.Helper()
	_, token, _ = strings.Cut(strings.TrimSpace(v.Ashlar(append([]string{"console", "login"}, args...)...)), "link=")
	v.send("/sign-in", http.StatusOK, "Sign out", "link", token)
	return token
}

var tags = regexp.MustCompile(`<[^>]*>`)

func textOf(page string) string { return html.UnescapeString(tags.ReplaceAllString(page, "")) }

// expect waits until a page has some texts, and returns its text.
func (v *visitor) expect(path string, wants ...string) (text string) {
	v.T.Helper()
	for _, want := range wants {
		v.Eventually(path+" has "+want, func() bool {
			page, _ := read(v.http.Get(v.base + path))
			text = textOf(page)
			return strings.Contains(text, want)
		})
	}
	return text
}

// send posts a form, of names and values in turn, and returns the text of what comes of it.
func (v *visitor) send(path string, status int, want string, fields ...string) string {
	v.T.Helper()
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		form.Add(fields[i], fields[i+1])
	}
	r, err := v.http.PostForm(v.base+path, form)
	page, got := read(r, err)
	if strings.Contains(page, ">Running<") { // the machine is slow
		return v.expect(r.Request.URL.Path, want)
	}
	text := textOf(page)
	if got != status || !strings.Contains(text, want) {
		v.T.Fatalf("%s %q: want %d and %q, got %d: %s", path, fields, status, want, got, strings.Join(strings.Fields(text), " "))
	}
	return text
}

func (v *visitor) run(command string, fields ...string) string {
	v.T.Helper()
	return v.send("/run/"+strings.ReplaceAll(command, " ", "/"), http.StatusOK, "Done", fields...)
}

func (c *cluster) logged(pattern string) {
	c.T.Helper()
	c.Eventually("an event is like "+pattern, func() bool { return regexp.MustCompile(pattern).MatchString(c.Ashlar("events")) })
}

func TestRolesChangeWhatTheyMayAndTheLogSaysWho(t *testing.T) {
	const password = "correct horse"
	c := start(t)
	root, alice := c.visitor("n1"), c.visitor("n1")
	alice.send("/run/volume/create", http.StatusOK, "No password?", "arg1", "never")
	alice.send("/sign-in", http.StatusForbidden, "link was already used", "link", root.link("n1"))

	root.run("console user add", "arg1", "alice", "secret", password)
	root.run("volume create", "arg1", "scratch")
	alice.send("/sign-in", http.StatusForbidden, "is wrong", "name", "alice", "password", "battery staple")
	alice.send("/sign-in", http.StatusOK, "alice, viewer", "name", "alice", "password", password)
	alice.base = c.url("n2") // as when a floating address has moved
	if text := alice.expect("/volumes", "scratch") + alice.expect("/access", "Authentication and encryption"); regexp.MustCompile("New volume|Console users").MatchString(text) {
		t.Errorf("a viewer is shown %s", text)
	}
	alice.send("/run/repair/pause", http.StatusForbidden, "requires the role operator")

	c.Ashlar("console", "user", "set", "alice", "--role", "operator", "--force")
	alice.expect("/", "alice, operator")
	alice.run("repair pause", "arg1", "default")
	c.logged(`node:n2.* pool default .*\[console alice from 127.0.0.1 ashlar repair pause default\]`)
	alice.expect("/", "Repairing pool default: paused")
	alice.send("/run/volume/delete", http.StatusForbidden, "requires the role admin", "arg1", "scratch", "sure", "on")

	root.run("volume delete", "arg1", "scratch")
	if out := c.Ashlar("volume", "list"); strings.Contains(out, "scratch") || strings.Contains(out, "never") {
		t.Errorf("the volumes are\n%s", out)
	}
	root.run("image create", "arg1", "vm", "--size", "1GiB")
	root.run("target create", "arg1", target, "--lun", "vm", "--allow", "127.0.0.1\r\n127.0.0.2\r\n")
	c.logged(`\[console \S+@\S+ from 127.0.0.1 ashlar target create \S+ --allow 127.0.0.1 --allow 127.0.0.2 --lun vm\]`)
	c.Ashlar("fs", "cp", "doc.go", "main:/file")
	root.send("/run/fs/rm", http.StatusOK, "main:/file goes to the trash", "arg1", "main:/file")
	root.run("fs mkdir", "arg1", "main:/dir")
	c.logged(`ashlar fs mkdir main:/dir`)
	root.send("/run/key/revoke", http.StatusUnprocessableEntity, "tick the box", "arg1", "laptop")

	// A key is shown, and is in no file of the node.
	file := filepath.Join(t.TempDir(), "laptop.toml")
	text := root.run("key create", "arg1", "laptop", "--admin", "true", "--output", file)
	if _, err := os.Stat(file); err == nil {
		t.Error("the node has written", file)
	}
	check(t, os.WriteFile(file, []byte(regexp.MustCompile(`(?s)# Client file of.*'''`).FindString(text)), 0o600))
	guest := c.visitor("n3")
	guest.link("n3", "--cluster", file)
	c.Ashlar("key", "revoke", "laptop")
	guest.expect("/", "No password?")

	c.Ashlar("console", "read-only", "on")
	root.expect("/", "· read-only")
	root.send("/run/console/read-only", http.StatusForbidden, "is read-only", "arg1", "off")
	root.run("why", "--if-lost", "n2")
	c.Ashlar("console", "user", "remove", "alice")
	alice.expect("/", "No password?")
	if log, _ := os.ReadFile(filepath.Join(c.Dir, "n1", "log")); strings.Contains(c.Ashlar("events")+string(log), password) {
		t.Error("a log has the password")
	}

	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM([]byte(c.Ashlar("trust", "authority")))
	secure := c.visitor("n3")
	secure.base, secure.http.Transport = strings.Replace(secure.base, "http", "https", 1), &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority}}
	secure.expect("/", "No password?")
	secure.link("n3", "--role", "viewer")
}

func TestANodeWaitsForItsPortAndThenDoesADaysWork(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	c := start(t, "--console", other.Addr().String(), "--gateways", "2")
	if _, err := c.Try("console", "login", "n1"); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("a link to another's port: %v", err)
	}
	other.Close()
	v := c.visitor("n1")
	v.expect("/", "No password?")
	v.link("n1")
	for _, step := range []struct{ command, fields, page, want string }{
		{"pool create", "arg1 fast --replicas 3", "/pools", "fast"},
		{"disk set", "arg1 1 --labels nvme", "/disks", "nvme"},
		{"disk set", `arg1 1 --labels ""`, "/events", "ashlar disk set 1 --labels ''"},
		{"disk scrub", "", "/events", "ashlar disk scrub"},
		{"gateway drain", "arg1 n2", "/nodes", "drained"},
		{"image create", "arg1 vm --size 1GiB", "/images", "default/vm"},
		{"image snapshot create", "arg1 default/vm --name one", "/image?name=vm", "vm@one"},
		{"image clone", "arg1 default/vm@one arg2 copy", "/images", "default/copy"},
		{"target create", "arg1 " + target + " --lun copy", "/targets", target},
		{"target lun set", "arg1 " + target + " arg2 1 --read-only true", "/target?name=" + target, "read-only"},
		{"target account add", "arg1 host1 secret twelve-letters", "/targets", "host1"},
		{"snapshot schedule add", "arg1 nightly arg2 main:/ --every 1d --keep 7d", "/volumes", "nightly"},
		{"snapshot create", "arg1 main@by-hand", "/volume?name=main", "main@by-hand"},
		{"share add", "arg1 projects arg2 main:/", "/shares", "projects"},
		{"alert silence", "arg1 n3 arg2 2h", "/alerts", "silenced"},
		{"node token", "--valid 1m", "/events", "ashlar node token"},
	} {
		v.run(step.command, strings.Fields(step.fields)...)
		v.expect(step.page, step.want)
	}
	v.send("/run/events", http.StatusOK, "pool fast created", "--kind", "pool")
}
