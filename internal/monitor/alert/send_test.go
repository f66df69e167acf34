package alert

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/monitor/alert/alerttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const hidden = "s3cr3t"

func about(what string) *Message {
	return &Message{ID: "ID1", Cluster: "c", Alerts: []Item{{Key: "node/n1", Change: Begins, Severity: "critical", Problems: []wire.Problem{{What: what}}}}}
}

// send sends a message, and checks that it fails with some words, or with "" not at all.
func send(t *testing.T, n Node, r Receiver, cred Credentials, m *Message, problem string) (done bool) {
	t.Helper()
	r.Name, n.Secret = "r", func() []byte { return testSecret }
	if err := r.encrypt(testSecret, cred); err != nil {
		t.Fatal(err)
	}
	done, err := n.send(t.Context(), &r, m)
	if said := fmt.Sprint(err); (err == nil) != (problem == "") || !strings.Contains(said, problem) || strings.Contains(said+string(encode(r)), hidden) {
		t.Errorf("%s: %v, want %q", r.Where(), err, problem)
	}
	return done
}

func authorityOf(s *httptest.Server) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
}

func TestMail(t *testing.T) {
	lender := httptest.NewTLSServer(nil)
	lender.Close()
	cert, ca := &tls.Config{Certificates: lender.TLS.Certificates}, authorityOf(lender)
	for _, c := range []struct {
		server  *alerttest.Server
		r       Receiver
		reached int
		problem string
	}{
		{&alerttest.Server{}, Receiver{TLS: NoTLS}, 2, ""},
		{&alerttest.Server{TLS: cert, Mechanism: "PLAIN", Login: "u:" + hidden}, Receiver{TLS: StartTLS, Authorities: ca, User: "u"}, 2, ""},
		{&alerttest.Server{TLS: cert, Implicit: true, Mechanism: "LOGIN", Login: "u:" + hidden}, Receiver{TLS: ImplicitTLS, Authorities: ca, User: "u"}, 2, ""},
		{&alerttest.Server{TLS: cert, Mechanism: "PLAIN", Login: "u:other"}, Receiver{TLS: StartTLS, Authorities: ca, User: "u"}, 0, "login of u (SMTP status 535)"},
		{&alerttest.Server{}, Receiver{TLS: StartTLS}, 0, "does not offer STARTTLS"},
		{&alerttest.Server{TLS: cert}, Receiver{TLS: StartTLS}, 0, "certificate"},
		{&alerttest.Server{Unknown: "b@example.com"}, Receiver{TLS: NoTLS}, 1, "b@example.com: 550"},
	} {
		c.r.Kind, c.r.Server, c.r.To = Mail, c.server.Start(t), []string{"Jürgen <a@example.com>", "b@example.com"}
		m := about("größe\r\n.\r\nBcc: c@example.com")
		done, got := send(t, Node{}, c.r, Credentials{Password: hidden}, m, c.problem), c.server.Mails("")
		if done != (c.reached > 0) || len(got) != min(c.reached, 1) {
			t.Fatalf("%+v: done %v, %d mails", c, done, len(got))
		}
		for _, g := range got {
			if g.Subject != m.Subject() || g.Text != m.Text() || len(g.To) != c.reached || g.Encrypted != (c.r.TLS != NoTLS) {
				t.Errorf("%+v", g)
			}
		}
	}
}

func FuzzNoTextBecomesAHeader(f *testing.F) {
	for _, text := range []string{"x", "x\r\nBcc: c@example.com", "\n\nbody", "=?utf-8?q?=0D=0ABcc:_c?=", strings.Repeat("ü", 900), ">, \xff\x00\u2028"} {
		r, m := Receiver{Name: "r", Kind: Mail, Server: "mail.invalid:25", TLS: NoTLS, To: []string{"a@example.com"}}, about(text)
		m.Cluster, m.Node = text, text
		f.Add(encode(payload{r, *m}))
		r.From = `"` + text + `" <a@example.com>`
		f.Add(encode(payload{r, *m}))
		r.From, m.ID, m.Alerts[0].Severity = "", text, text
		f.Add(encode(payload{r, *m}))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := parsePayload(b)
		if err != nil || p.Receiver.Kind != Mail {
			return
		}
		from, to, _ := p.Receiver.addresses()
		text := compose(from, to, &p.Message)
		m, err := mail.ReadMessage(bytes.NewReader(text))
		if err != nil || len(m.Header) != 10 || slices.ContainsFunc(bytes.Split(text, []byte("\r\n")), func(l []byte) bool {
			return len(l) > 998 || bytes.ContainsAny(l, "\r\n\x00")
		}) {
			t.Fatalf("%v:\n%s", err, text)
		}
	})
}

func TestWebhooks(t *testing.T) {
	got := make(chan string, 1)
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch b, _ := io.ReadAll(r.Body); r.URL.RawQuery {
		case "moved":
			http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
		case "broken":
			http.Error(w, r.URL.Path, http.StatusBadGateway)
		case "gone":
			panic(http.ErrAbortHandler)
		default:
			got <- fmt.Sprint(r.Method, r.URL, " ", r.Header.Get("Authorization"), " ", r.Header.Get("Idempotency-Key"), " ", string(b))
		}
	}))
	defer s.Close()
	url, m, over := s.URL+"/"+hidden, about("<!all>"), about("x")
	over.Alerts[0].Change = Over
	for _, c := range []struct {
		kind, format string
		m            *Message
		want         string
	}{
		{Webhook, "ashlar", m, `POST/s3cr3t Bearer s3cr3t ID1 {"status":"critical","subject":"[ashlar c] critical: `},
		{Webhook, "slack", m, "{\"text\":\"`[ashlar c] critical: \\u0026lt;!all"},
		{Webhook, "alertmanager", m, `"status":"firing","truncatedAlerts":0,"version":"4"}`},
		{Webhook, "alertmanager", over, `"status":"resolved","truncatedAlerts"`},
		{Webhook, "alertmanager", &Message{Test: true}, `"alertname":"ashlar_test"`},
		{Heartbeat, "", m, "GET/s3cr3t"},
	} {
		if send(t, Node{}, Receiver{Kind: c.kind, Format: c.format, Every: 1, Authorities: authorityOf(s)}, Credentials{url, hidden}, c.m, "") {
			if q := <-got; !strings.Contains(q, c.want) {
				t.Errorf("%s lacks %s", q, c.want)
			}
		}
	}
	for query, problem := range map[string]string{"moved": "307", "broken": "502", "gone": "did not send a valid HTTP response"} {
		send(t, Node{}, Receiver{Kind: Webhook, Format: "ashlar", Authorities: authorityOf(s)}, Credentials{URL: url + "?" + query}, m, problem)
	}
	send(t, Node{}, Receiver{Kind: Webhook, Format: "ashlar"}, Credentials{URL: url}, m, "certificate")
}

func TestOnlyProgramsOfTheNodesOwnerRun(t *testing.T) {
	base := t.TempDir()
	n, dir, m := Node{ConfigFile: filepath.Join(base, "ashlar.toml")}, filepath.Join(base, ProgramsDir), about("$(false) 'x")
	run := func(name, problem string, prepared ...error) {
		t.Helper()
		for _, err := range prepared {
			if err != nil {
				t.Fatal(err)
			}
		}
		send(t, n, Receiver{Kind: Program, Program: name}, Credentials{}, m, problem)
	}
	file := filepath.Join(dir, "sms")
	run("sms", "no such file")
	run("sms", "", os.Mkdir(dir, 0o755), os.WriteFile(file, []byte("#!/bin/sh\n{ echo \"$1|$2\"; cat; } >>\"$0.out\"\n"), 0o755))
	run("link", "symbolic link", os.Symlink(file, filepath.Join(dir, "link")))
	run("sms", "other users can modify", os.Chmod(file, 0o775))
	run("sms", "other users can modify", os.Chmod(file, 0o755), os.Chmod(dir, 0o777))
	r, _ := New(n).Deliver(t.Context(), &wire.DeliverAlert{JSON: encode(payload{Receiver{Name: "r", Kind: Program, Program: "../" + ProgramsDir + "/sms"}, *m})})
	if r.Done || !strings.Contains(r.Problem, "only the name of a file") {
		t.Errorf("a path is answered %+v", r)
	}
	if b, _ := os.ReadFile(file + ".out"); string(b) != "critical|"+m.Subject()+"\n"+string(m.json()) {
		t.Errorf("it was given %s", b)
	}
}

func TestCredentialsGoToTheirServerOnly(t *testing.T) {
	r := Receiver{Name: "r", Kind: Mail, Server: "a.invalid:25", TLS: StartTLS, User: "u", To: []string{"a@example.com"}}
	if err := r.encrypt(testSecret, Credentials{Password: hidden}); err != nil {
		t.Fatal(err)
	}
	r.Server = "b.invalid:25"
	if _, err := r.Unseal(testSecret); err == nil {
		t.Error("they are opened for another")
	}
}

func TestCredentialsAreKeptExactlyOrRefused(t *testing.T) {
	secret := []byte("the secret of the cluster")
	for text, valid := range map[string]bool{"pässword": true, "p\xe4ssword": false} {
		for _, cred := range []Credentials{{URL: "https://example.com/" + text}, {URL: "https://example.com/", Password: text}} {
			r := Receiver{Name: "r", Kind: Webhook, Format: Formats[0]}
			err := r.Prepare(secret, cred)
			if got, _ := r.Unseal(secret); valid && got != cred || !valid && (err == nil || !strings.Contains(err.Error(), "not valid UTF-8")) {
				t.Errorf("%q is stored as %q: %v", cred, got, err)
			}
		}
	}
}
