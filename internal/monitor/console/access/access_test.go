package access

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const password = "correct horse"

var here, there = netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")

// masters are documents that can be out of reach.
type masters struct {
	documenttest.Memory
	gone atomic.Bool
}

func (m *masters) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	if m.gone.Load() {
		<-ctx.Done()
		return nil, 0, ctx.Err()
	}
	return m.Memory.Documents(ctx, prefix)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withGates runs f with two nodes that know the user alice.
func withGates(t *testing.T, f func(t *testing.T, m *masters, a, b *Gate)) {
	synctest.Test(t, func(t *testing.T) {
		m, none := &masters{}, func(wire.KeyID) bool { return false }
		_, err := AddUser(t.Context(), m, "alice", Operator, password)
		must(t, err)
		a, b := NewGate(m, none), NewGate(m, none)
		go a.Run(t.Context())
		go b.Run(t.Context())
		synctest.Wait()
		f(t, m, a, b)
	})
}

func signIn(t *testing.T, g *Gate) string {
	t.Helper()
	_, token, err := g.SignIn(t.Context(), "alice", password, here)
	must(t, err)
	return token
}

func holds(g *Gate, token string) bool {
	synctest.Wait()
	_, ok := g.Who(token)
	return ok
}

func TestALoginHoldsAtEveryNodeUntilSomethingEndsIt(t *testing.T) {
	withGates(t, func(t *testing.T, m *masters, a, b *Gate) {
		ctx := t.Context()
		for name, end := range map[string]func(token string){
			"signing out": func(token string) { b.SignOut(ctx, token) },
			"logout":      func(string) { must(t, Logout(ctx, m, "alice")) },
			"its time":    func(string) { <-time.After(LoginValid) },
			"new password": func(string) {
				must(t, ChangeUser(ctx, m, "alice", func(u *User) (err error) {
					*u, err = NewUser("alice", password)
					u.Role = Operator
					return err
				}))
			},
			"newer logins": func(string) {
				for range loginsMax {
					<-time.After(time.Second)
					signIn(t, a)
				}
			},
		} {
			token := signIn(t, a)
			if !holds(a, token) || !holds(b, token) || holds(b, digest(token)) {
				t.Errorf("before %s: the token is not what lets in", name)
			}
			if end(token); holds(a, token) || holds(b, token) {
				t.Errorf("a login outlasts %s", name)
			}
		}
		if s := a.State(); len(s.Logins) > loginsMax || s.Users["alice"].Role != Operator {
			t.Errorf("%d logins are kept, and %+v", len(s.Logins), s.Users)
		}
	})
}

func TestOneSignsInAndOutWithoutALeader(t *testing.T) {
	withGates(t, func(t *testing.T, m *masters, a, b *Gate) {
		before := signIn(t, a)
		synctest.Wait()
		m.gone.Store(true)
		during := signIn(t, a)
		if !holds(b, before) || !holds(a, during) {
			t.Error("somebody is kept out")
		}
		a.SignOut(t.Context(), before)
		if <-time.After(aloneValid); holds(a, before) || holds(a, during) {
			t.Error("somebody is still in")
		}
	})
}

func TestALinkIsGoodOnceAndNotForLong(t *testing.T) {
	withGates(t, func(t *testing.T, _ *masters, a, _ *Gate) {
		used, _ := a.Link("root@secret", Viewer, 0)
		late, _ := a.Link("root@secret", Viewer, 0)
		if l, token, err := a.Redeem(t.Context(), used, here); err != nil || l.Role != Viewer || !holds(a, token) || holds(a, late) {
			t.Fatal(l, err)
		}
		for _, link := range []string{used, late, ""} {
			if _, _, err := a.Redeem(t.Context(), link, here); err != ErrLink {
				t.Errorf("%q: %v", link, err)
			}
			<-time.After(LinkValid)
		}
	})
}

func TestWrongPasswordsSlowDownTheirAddressAlone(t *testing.T) {
	withGates(t, func(t *testing.T, _ *masters, a, _ *Gate) {
		signIn(t, a)
		began := time.Now()
		for i := range 12 {
			if _, err := a.Verify(t.Context(), []string{"alice", "nobody"}[i%2], "", there); err != ErrPassword {
				t.Fatal(err)
			}
		}
		slowed := time.Since(began)
		if signIn(t, a); slowed < time.Second || time.Since(began) != slowed {
			t.Errorf("twelve wrong ones took %v, another's right one %v", slowed, time.Since(began)-slowed)
		}
	})
}

func TestAPasswordCanBeTypedIntoABrowser(t *testing.T) {
	for _, p := range []string{"", "äöüäöüä", strings.Repeat("x", PasswordMax+1), "one line\nanother", "\xff\xfep\x00a\x00s\x00s\x00"} {
		if _, err := AddUser(t.Context(), &masters{}, "alice", "", p); ashlar.KindOf(err) != ashlar.Invalid {
			t.Errorf("%q: %v", p, err)
		}
	}
}

func FuzzDocuments(f *testing.F) {
	f.Add([]byte(`{"role":"admin","salt":"s"}`), []byte(`{"name":"alice","salt":"s","until":"2999-01-01T00:00:00Z"}`))
	f.Add([]byte(`null`), []byte(`{"role":"owner","until":"2999-01-01T00:00:00Z"}`))
	f.Fuzz(func(t *testing.T, user, login []byte) {
		m := &masters{}
		m.PutDocuments(t.Context(), ashlar.Document{Name: userPrefix + "alice", Value: user}, ashlar.Document{Name: loginPrefix + "1", Value: login})
		s, err := Read(t.Context(), m)
		must(t, err)
		if l, ok := s.Current(s.Logins["1"]); ok {
			_, err := ParseRole(string(l.Role))
			must(t, err)
		}
	})
}
