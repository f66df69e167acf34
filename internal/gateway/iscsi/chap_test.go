package iscsi_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

func secured(t *testing.T) (string, *directory) {
	d := newDirectory(t)
	d.access.In = []iscsi.Account{{Name: "alice", Secret: []byte("secret of alice")}, {Name: "bob", Secret: []byte("secret of bob")}}
	d.access.Out = &iscsi.Account{Name: "the target", Secret: []byte("secret of the target")}
	_, addr := serve(t, d, iscsi.Options{})
	return addr, d
}

// RFC 7143 §12.1.3.
func TestInitiatorProvesWhoItIs(t *testing.T) {
	addr, _ := secured(t)
	for _, c := range []struct {
		o    iscsitest.Options
		want pdu.Status
	}{
		{iscsitest.Options{User: "alice", Secret: "secret of alice"}, pdu.LoginOK},
		{iscsitest.Options{User: "bob", Secret: "secret of bob", Algorithms: "5"}, pdu.LoginOK},
		{iscsitest.Options{User: "bob", Secret: "secret of bob", Algorithms: "7"}, pdu.LoginOK},
		{iscsitest.Options{User: "bob", Secret: "secret of alice"}, pdu.AuthFailure},
		{iscsitest.Options{User: "alice", Secret: "wrong"}, pdu.AuthFailure},
		{iscsitest.Options{User: "nobody", Secret: "secret of alice"}, pdu.AuthFailure},
		{iscsitest.Options{User: "alice", Secret: "secret of alice", Algorithms: "6"}, pdu.AuthFailure},
		{iscsitest.Options{}, pdu.AuthFailure},
	} {
		c.o.Target = target
		i, err := iscsitest.Dial(t.Context(), addr, c.o)
		if c.want != pdu.LoginOK {
			wantStatus(t, err, c.want)
		} else if err != nil {
			t.Fatalf("%+v: %v", c.o, err)
		} else if want := strings.Split(i.Algorithms, ",")[0]; i.Keys["CHAP_A"] != want {
			t.Fatalf("algorithm %s, want %s", i.Keys["CHAP_A"], want)
		}
	}
}

// RFC 7143 §12.1.3: the target proves itself when asked.
func TestTargetProvesWhoItIs(t *testing.T) {
	addr, _ := secured(t)
	o := iscsitest.Options{
		Target: target, User: "alice", Secret: "secret of alice", ProveUser: "the target", ProveSecret: "secret of the target",
	}
	if _, err := iscsitest.Dial(t.Context(), addr, o); err != nil {
		t.Fatal(err)
	}
	o.ProveSecret = "another secret"
	if _, err := iscsitest.Dial(t.Context(), addr, o); !errors.Is(err, iscsitest.ErrTarget) {
		t.Fatalf("an initiator with another secret for the target: %v", err)
	}
}

// The security stage can not be left out, or left early.
func TestAuthenticationCanNotBeSkipped(t *testing.T) {
	addr, _ := secured(t)
	_, err := connect(t, addr).Round(1, 3, []byte(names))
	wantStatus(t, err, pdu.AuthFailure)
	_, err = connect(t, addr).Round(0, 3, []byte(names))
	wantStatus(t, err, pdu.AuthFailure)
	c := connect(t, addr)
	for _, text := range []string{names + "AuthMethod=CHAP\x00", "CHAP_A=5\x00", ""} {
		if stage, err := c.Round(0, 3, []byte(text)); err != nil || stage != 0 {
			t.Fatalf("%q leads to stage %d, %v", text, stage, err)
		}
	}
}

// RFC 7143 §9.2.1, §12.1.3: the target does not answer its own challenge for
// somebody who does not know the secret, nor with a secret for both directions.
func TestTargetDoesNotAnswerItsOwnChallenge(t *testing.T) {
	addr, d := secured(t)
	challenge := func() *iscsitest.Conn {
		c := connect(t, addr)
		for _, text := range []string{names + "AuthMethod=CHAP\x00", "CHAP_A=5\x00"} {
			if _, err := c.Round(0, 0, []byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		return c
	}
	answer := func(c *iscsitest.Conn, back string) error {
		id, _ := pdu.ParseNumber(c.Keys["CHAP_I"])
		b, _ := pdu.ParseBinary(c.Keys["CHAP_C"])
		text := pdu.AppendText(nil, "CHAP_N", "alice")
		text = pdu.AppendText(text, "CHAP_R", pdu.FormatBinary(iscsitest.Proof("5", byte(id), "secret of alice", b)))
		text = pdu.AppendText(text, "CHAP_I", c.Keys["CHAP_I"])
		_, err := c.Round(0, 1, pdu.AppendText(text, "CHAP_C", back))
		return err
	}
	a, b := challenge(), challenge()
	wantStatus(t, answer(a, b.Keys["CHAP_C"]), pdu.AuthFailure)
	wantStatus(t, answer(b, b.Keys["CHAP_C"]), pdu.AuthFailure)
	if err := answer(challenge(), "0x0102030405060708"); err != nil {
		t.Fatal(err)
	}
	d.change(func(a *iscsi.Access) { a.Out = &iscsi.Account{Name: "the target", Secret: a.In[0].Secret} })
	wantStatus(t, answer(challenge(), "0x0102030405060708"), pdu.AuthFailure)
}

func TestDiscoveryAsksForItsAccounts(t *testing.T) {
	d := newDirectory(t)
	d.discovery = []iscsi.Account{{Name: "finder", Secret: []byte("secret of finder")}}
	_, addr := serve(t, d, iscsi.Options{})
	_, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{})
	wantStatus(t, err, pdu.AuthFailure)
	c, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{User: "finder", Secret: "secret of finder"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := c.Text([]byte("SendTargets=All\x00")); err != nil || len(got) != 2 {
		t.Fatalf("%v, %v", got, err)
	}
}

func TestWhoTriesSecretsIsSlowedDownAndNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirectory(t)
		d.access.In = []iscsi.Account{{Name: "alice", Secret: []byte("secret of alice")}}
		p, stop := inMemory(t, d, iscsi.Options{})
		defer stop()
		login := func(host, secret string) error {
			c := p.dialFrom(host)
			defer c.Close()
			return c.Login(iscsitest.Options{Target: target, User: "alice", Secret: secret})
		}
		var tries sync.WaitGroup
		var looked atomic.Int64
		for range 100 { // at once, and again when they were told
			tries.Go(func() {
				for began := time.Now(); time.Since(began) < time.Minute; <-time.After(time.Second) {
					var e *iscsitest.LoginError
					if errors.As(login("192.0.2.66", "a guess"), &e) && e.Status == pdu.AuthFailure {
						looked.Add(1)
					}
				}
			})
		}
		began := time.Now()
		for range 100 {
			if err := login("192.0.2.1", "secret of alice"); err != nil {
				t.Errorf("another host: %v", err)
			}
		}
		if d := time.Since(began); d != 0 {
			t.Errorf("another host waited %v", d)
		}
		tries.Wait()
		if n := looked.Load(); n < 60 || n > 100 {
			t.Errorf("%d secrets were tried in a minute", n)
		}
		<-time.After(time.Minute)
		if err := login("192.0.2.66", "secret of alice"); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}
