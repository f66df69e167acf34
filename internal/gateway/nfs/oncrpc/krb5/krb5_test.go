package krb5

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5/krb5test"
)

var somewhere = netip.MustParseAddr("192.0.2.1")

func newKeytab(t testing.TB) (*Keytab, []byte) {
	file := krb5test.Keytab(t, "right")
	k, err := ParseKeytab(file, "nfs")
	if err != nil {
		t.Fatal(err)
	}
	return k, file
}

func establish(t testing.TB, o krb5test.Ticket) (*Context, *krb5test.Client) {
	k, file := newKeytab(t)
	client := krb5test.Begin(t, file, o)
	c, reply, err := k.accept(client.Token, somewhere)
	if err != nil || o.OneWay != (reply == nil) {
		t.Fatalf("an answer of %d bytes: %v", len(reply), err)
	}
	if !o.OneWay {
		client.Finish(reply)
	}
	return c, client
}

func TestOnlyTheServicesKeysOfAESAreKept(t *testing.T) {
	k, file := newKeytab(t)
	if got := k.Keys(); !slices.Equal(got, []Key{{"nfs/nas@EXAMPLE.TEST", 1, "aes256-cts-hmac-sha1-96"}}) {
		t.Error(got)
	}
	if _, err := ParseKeytab(file, "cifs"); err == nil {
		t.Error("a keytab without keys is taken")
	}
	if _, err := ParseKeytab(file[:len(file)-9], "nfs"); err == nil || strings.Contains(err.Error(), "EXAMPLE") {
		t.Errorf("of half a keytab is said: %v", err)
	}
}

// RFC 4120, 3.2.3.
func TestTicketsAreChecked(t *testing.T) {
	k, file := newKeytab(t)
	for want, o := range map[string]krb5test.Ticket{
		"expired": {Age: 2 * time.Hour}, "not yet valid": {Age: -time.Hour}, "clock skew": {Skew: 10 * time.Minute},
		"key not found": {Service: "host/nas"}, "only AES": {Encryption: 23, KeyBytes: 16}, "longer than": {Name: []string{strings.Repeat("a", nameMax)}},
	} {
		if _, _, err := k.accept(krb5test.Begin(t, file, o).Token, somewhere); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if _, _, err := k.accept(krb5test.Begin(t, krb5test.Keytab(t, "wrong"), krb5test.Ticket{}).Token, somewhere); err == nil {
		t.Error("a ticket of another KDC is taken")
	}
}

func TestNoTwoPrincipalsHaveOneName(t *testing.T) {
	for want, o := range map[Principal]krb5test.Ticket{
		{"host/a@EXAMPLE.TEST", true}:      {Name: []string{"host", "a"}},
		{`host\/a@EXAMPLE.TEST`, true}:     {Name: []string{"host/a"}},
		{`bob\@EXAMPLE.TEST@OTHER`, false}: {Name: []string{"bob@EXAMPLE.TEST"}, Realm: "OTHER"},
	} {
		if c, _ := establish(t, o); c.Principal != want {
			t.Errorf("%v, want %v", c.Principal, want)
		}
	}
}

// RFC 4121, 4.2.4 to 4.2.6.
func TestMessagesAreSignedAndEncrypted(t *testing.T) {
	for id, e := range encryptions {
		for _, oneWay := range []bool{false, true} {
			c, client := establish(t, krb5test.Ticket{Encryption: id, KeyBytes: e.keyBytes, OneWay: oneWay})
			for n := range byte(35) {
				m := bytes.Repeat([]byte{n}, int(n))
				client.Verify(m, c.MIC(m))
				if !c.VerifyMIC(m, client.MIC(m)) || c.VerifyMIC(m, c.MIC(m)) || c.VerifyMIC([]byte("other"), client.MIC(m)) {
					t.Errorf("%s: a signature of %d bytes is misjudged", e.name, n)
				}
				if got, err := c.Unwrap(client.Wrap(m, n%3, 7*n)); err != nil || !bytes.Equal(got, m) {
					t.Errorf("%s: %x, %v, want %x", e.name, got, err, m)
				}
				token, err := c.Wrap(m)
				if _, reflected := c.Unwrap(token); err != nil || reflected == nil || !bytes.Equal(client.Unwrap(token), m) {
					t.Errorf("%s: %d bytes are not for the client alone: %v", e.name, n, err)
				}
			}
			token := client.Wrap([]byte("message"), 0, 0)
			for i := range token {
				changed := bytes.Clone(token)
				changed[i] ^= 1
				_, short := c.Unwrap(token[:i])
				if _, err := c.Unwrap(changed); err == nil || short == nil {
					t.Errorf("%s: byte %d does not matter", e.name, i)
				}
			}
		}
	}
}

func FuzzAccept(f *testing.F) {
	k, file := newKeytab(f)
	f.Add(krb5test.Begin(f, file, krb5test.Ticket{}).Token)
	f.Fuzz(func(t *testing.T, token []byte) {
		if c, _, err := k.accept(token, somewhere); err == nil && c.Name != "alice@EXAMPLE.TEST" {
			t.Error(c.Name)
		}
	})
}

func FuzzTokens(f *testing.F) {
	c, client := establish(f, krb5test.Ticket{})
	f.Add(client.Wrap([]byte("message"), 3, 28))
	f.Add(client.MIC([]byte("message")))
	f.Fuzz(func(t *testing.T, token []byte) {
		if m, err := c.Unwrap(token); err == nil && string(m) != "message" || c.VerifyMIC([]byte("other"), token) {
			t.Errorf("%x is believed", token)
		}
	})
}

func FuzzKeytab(f *testing.F) {
	f.Add(krb5test.Keytab(f, "right"))
	f.Fuzz(func(t *testing.T, file []byte) {
		k, err := ParseKeytab(file, "nfs")
		if err != nil {
			return
		}
		file, _ = k.Bytes()
		if again, err := ParseKeytab(file, "nfs"); err != nil || !slices.Equal(again.Keys(), k.Keys()) {
			t.Errorf("%v is not read again: %v", k.Keys(), err)
		}
	})
}

func BenchmarkWrap(b *testing.B) {
	c, _ := establish(b, krb5test.Ticket{})
	m := make([]byte, 1<<20)
	b.SetBytes(int64(len(m)))
	for b.Loop() {
		if _, err := c.Wrap(m); err != nil {
			b.Fatal(err)
		}
	}
}
