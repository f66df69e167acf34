package doctor

import (
	"encoding/json"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// leaks are log lines in which "hush" is part of a secret.
var leaks = []string{
	"err=\"wrong value my-own-hush-phrase\"",
	"ashlar install --join ASHLAR1-abchush234",
	"-----BEGIN PRIVATE KEY-----\nMIGhush+/=\n-----END PRIVATE KEY-----\n",
	`text="-----BEGIN PRIVATE KEY-----\nMIGhush+/=\nhush`,
	"Dec 26 n1 hook[7]: " + strings.Repeat("hush", 16) + "\n",
	`Post "https://hooks.example.com/services/T0/hush": EOF`, "https://example.com?key=hush", "smtp://bob:hush@example.com",
	"password=hush", `SMB_PASSWORD="a hush b"`, `err="token=\"a hush\""`, `{"secret": "a hush"}`, "aws_secret_access_key = hush",
	"password: hush", "  db_password: a hush", "token: hush\nuser: bob", `secret_key: "a hush"`,
	"Authorization: Bearer hush", "Authorization: Basic hush", "incominguser bob hush", "tgtadm --password hush", "auth_pass hush",
}

func TestSecretsAreRemovedFromLogsAndTheRestStays(t *testing.T) {
	r := newRedactor([]string{"", "my-own-hush-phrase"})
	for _, line := range leaks {
		if got := r.text(line); strings.Contains(got, "hush") {
			t.Errorf("%q became %q", line, got)
		}
	}
	for _, line := range []string{
		`level=WARN msg="the join token has expired" node=n2 err="cannot read the secret: permission denied"`,
		"receiver chat at https://hooks.example.com failed", "disk 6f1c0c1e5a3b4d0f8e7a6b5c4d3e2f10 on /srv/ashlar",
	} {
		if got := r.text(line); got != line {
			t.Errorf("%q became %q", line, got)
		}
	}
}

const settingsFile = "\ufeffname = 'n1' # was hush\r\nsecret = 'hush'\nkey = '''\nhush'''\nsecert = ['hush']\n[[disk]]\npath = '/srv/a'\n[console]\nkey = '/etc/key.pem'\npin = 4711\n"

func TestOnlyDocumentedSettingsKeepTheirValues(t *testing.T) {
	b, err := newRedactor(nil).toml([]byte(settingsFile))
	got := string(b)
	if err != nil || strings.Contains(got, "hush") || strings.Contains(got, "4711") {
		t.Fatalf("%v:\n%s", err, got)
	}
	for _, want := range []string{"name = 'n1'", "path = '/srv/a'", "key = '/etc/key.pem'", "secert = ['***']"} {
		if !strings.Contains(got, want) {
			t.Errorf("%s is missing from:\n%s", want, got)
		}
	}
	if b, err := newRedactor(nil).toml([]byte("secret = hush")); err == nil || strings.Contains(string(b)+err.Error(), "hush") {
		t.Errorf("an invalid file became %q, %v", b, err)
	}
}

func TestAnAddressOutsideTheConfigurationIsNotContacted(t *testing.T) {
	other, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	d := &Doctor{client: &config.Client{Secret: config.NewSecret()}}
	err = d.withConn(func(c *admin.Conn) error {
		return plumbing.Wire(c).Ask(t.Context(), other.Addr().String(), &wire.FindLeader{}, &wire.FindLeaderReply{})
	})
	if err == nil || !strings.Contains(err.Error(), errNotConfigured.Error()) {
		t.Errorf("the request ended with %v", err)
	}
	_ = other.SetDeadline(time.Now().Add(10 * time.Millisecond)) // a connection would be queued by now
	if _, err := other.Accept(); err == nil {
		t.Error("the doctor has connected")
	}
}

func FuzzRedactionKeepsJSONValid(f *testing.F) {
	for _, line := range append(leaks, settingsFile) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, text string) {
		const secret = "0123456789abcdefgh"
		r := newRedactor([]string{secret})
		_, _ = r.toml([]byte(text)) // most inputs are no TOML
		if b, err := r.json([]string{text + secret}); err != nil || !json.Valid(b) || strings.Contains(string(b), secret) {
			t.Errorf("got %s, %v", b, err)
		}
	})
}
