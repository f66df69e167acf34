package siteconfig

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

func TestStoredAlertCredentialsAreKeptOnlyForTheSameServerAndCA(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	mail := schema.AlertReceiver{
		Receiver:    alert.Receiver{Name: "a", Kind: alert.Mail, Server: "example.com:587", TLS: alert.StartTLS, To: []string{"a@example.com"}, User: "a", Authorities: ca},
		Credentials: alert.Credentials{Password: "password"},
	}
	hook := schema.AlertReceiver{
		Receiver:    alert.Receiver{Name: "a", Kind: alert.Webhook, Server: "https://example.com"},
		Credentials: alert.Credentials{URL: "https://example.com/secret", Password: "token"},
	}
	for _, c := range []struct {
		name   string
		have   schema.AlertReceiver
		change func(*schema.AlertReceiver)
		needs  []string
	}{
		{"the same CA", mail, func(r *schema.AlertReceiver) { r.Authorities, r.Critical = "comment\n"+ca, true }, nil},
		{"another server", mail, func(r *schema.AlertReceiver) { r.Server = "example.org:587" }, []string{"password"}},
		{"another TLS mode", mail, func(r *schema.AlertReceiver) { r.TLS = alert.ImplicitTLS }, []string{"password"}},
		{"the system's CAs", mail, func(r *schema.AlertReceiver) { r.Authorities = "" }, []string{"password"}},
		{"another CA", hook, func(r *schema.AlertReceiver) { r.Authorities = ca }, []string{"url", "password"}},
	} {
		r := &review{planner: &planner{live: &cluster{secret: []byte("a secret of at least some length")}}, raw: rawItem{}}
		clean := func() error {
			want := c.have
			c.change(&want)
			return cleanReceiver(t.Context(), r, &want, &c.have)
		}
		for _, setting := range c.needs {
			if err := clean(); err == nil || !strings.HasSuffix(err.Error(), "add the setting "+setting) {
				t.Errorf("%s without %s: %v", c.name, setting, err)
			}
			r.raw[setting] = "given"
		}
		if err := clean(); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
