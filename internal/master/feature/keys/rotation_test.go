package keys

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var firstSecret = []byte("the first secret of the cluster")

// world is the metadata of a cluster with the one node n1, and its current leader.
type world struct {
	*leadertest.Leader
	t     *testing.T
	f     *Manager
	peers []*rpc.Peer
}

var n1 = &rpc.Peer{Role: wire.RoleNode, Name: "n1", Local: true}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Leader: leadertest.New(t), t: t}
		w.elect(firstSecret)
		w.check(w.f.ensureAuthority(t.Context()))
		test(w)
	})
}

func (w *world) Confirm(context.Context) error { return nil }

func (w *world) Change(ctx context.Context, f leader.Transaction) error {
	return errors.Join(w.Leader.Change(ctx, f), w.Read(w.f.Load))
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// elect starts the term of a master that has some secrets.
func (w *world) elect(secret []byte) {
	w.f = New(w, trust.NewKeyRing(secret, nil), func() []*rpc.Peer { return w.peers }, func(meta.Tx) ([]string, error) { return []string{"n1"}, nil })
	w.check(w.Read(w.f.Load))
}

func (w *world) trust() *wire.Trust { return w.f.keyRing.Trust() }

func (w *world) serve(h rpc.Handler, by *rpc.Peer, m wire.Message) (wire.Message, error) {
	return h(w.t.Context(), &rpc.Request{Peer: by, Msg: m})
}

func (w *world) must(h rpc.Handler, by *rpc.Peer, m wire.Message) wire.Message {
	w.t.Helper()
	reply, err := w.serve(h, by, m)
	w.check(err)
	return reply
}

// client returns a new key, and a connection with it. The masters have no record of a forged key.
func (w *world) client(name string, forged bool) (*rpc.Peer, []byte) {
	pair, err := trust.NewKeyPair()
	w.check(err)
	h := wire.Principal{Kind: wire.PrincipalKey, ID: trust.IDOf(pair.Public), Name: name}
	if !forged {
		w.must(w.f.certify, n1, &wire.Certify{Principal: h, PublicKey: pair.Public})
	}
	h.Authority = w.trust().Authority
	return &rpc.Peer{Role: wire.RoleClient, Name: name, Incarnation: ashlar.Incarnation(h.ID), Principal: h, Build: wire.ThisBuild()}, pair.Public
}

func (w *world) start() {
	w.must(w.f.setTrust, n1, &wire.SetTrust{Version: w.trust().Version, Change: wire.RetireSecret})
	w.must(w.f.startRotation, n1, &wire.StartRotation{Authority: w.trust().Authority})
}

// advance has n1 store its certificate, gives the leader time, and checks the phase.
func (w *world) advance(want wire.RotationPhase) {
	w.t.Helper()
	w.must(w.f.syncTrust, n1, &wire.SyncTrust{Stored: w.trust().Newest()})
	<-time.After(time.Minute)
	if w.check(w.f.continueRotation(w.t.Context())); w.trust().Phase != want {
		w.t.Fatalf("the phase is %d, want %d", w.trust().Phase, want)
	}
}

func TestALeaderWithoutTheNewSecretStartsTheRotationAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start()
		lost := w.trust().Newest()
		w.elect(firstSecret)
		if w.advance(wire.RotationNodes); bytes.Equal(w.trust().Newest(), lost) {
			t.Fatal("the rotation continues with a CA whose key is lost")
		}
		w.advance(wire.RotationClients)
		w.elect(w.f.keyRing.Secret())
		w.advance(wire.RotationNone)
		s, err := leader.Query(w, func(tx meta.Tx) (*authority.State, error) { return authority.Load(tx) })
		w.check(err)
		if _, err := trust.OpenAuthority(s.Authority, s.EncryptedKey, firstSecret); err == nil {
			t.Error("the old secret decrypts the new CA")
		}
	})
}

func TestARotationWaitsForEachKeyAndEachProcess(t *testing.T) {
	inWorld(t, func(w *world) {
		web, public := w.client("web", false)
		expect := func(want wire.PendingCause, survives bool) {
			t.Helper()
			w.advance(wire.RotationClients)
			if got := w.must(w.f.getRotation, n1, nil).(*wire.RotationState).Pending; len(got) != 1 || got[0].Cause != want || got[0].Survives != survives {
				t.Fatalf("pending: %+v, want the cause %d and survival %v", got, want, survives)
			}
		}
		w.start()
		expect(wire.PendingAbsent, false)
		u := w.must(w.f.renewCertificate, web, &wire.RenewCertificate{Authority: w.trust().Authority, PublicKey: public}).(*wire.TrustUpdate)
		if len(u.Secret)+len(u.Trust.GrantKey)+len(u.Trust.OtherGrantKey) > 0 {
			t.Error("a client has received a secret")
		}
		expect(wire.PendingUnstored, true)
		w.must(w.f.syncTrust, web, &wire.SyncTrust{Stored: w.trust().Authority})
		w.peers = []*rpc.Peer{web}
		expect(wire.PendingConnection, true)
		web.Build = wire.Build{Minor: 15}
		expect(wire.PendingOldRelease, false)

		// A mount of 0.15.0 on a node continues with that node's new certificate.
		pair, err := trust.NewKeyPair()
		w.check(err)
		w.must(w.f.renewCertificate, n1, &wire.RenewCertificate{Authority: w.trust().Authority, PublicKey: pair.Public})
		web.Principal.Kind, web.Principal.Name = wire.PrincipalNode, "n1"
		expect(wire.PendingOldRelease, true)
		w.peers = nil
		w.advance(wire.RotationNone)
	})
}

func TestTheOldCAGivesNoRightsUnderTheNewOne(t *testing.T) {
	inWorld(t, func(w *world) {
		unlisted, public := w.client("intruder", true)
		raised, _ := w.client("web", false)
		unlisted.Principal.Admin, raised.Principal.Admin = true, true
		node := *unlisted
		node.Role, node.Principal.Kind = wire.RoleNode, wire.PrincipalNode
		w.start()
		w.advance(wire.RotationClients)
		for _, p := range []*rpc.Peer{unlisted, raised, &node} {
			_, sync := w.serve(w.f.syncTrust, p, &wire.SyncTrust{})
			_, secret := w.serve(w.f.getSecret, p, &wire.GetSecret{})
			_, renew := w.serve(w.f.renewCertificate, p, &wire.RenewCertificate{Authority: w.trust().Authority, PublicKey: public})
			_, create := w.serve(w.f.certify, p, &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalKey, Name: "back"}, PublicKey: public})
			for _, err := range []error{sync, secret, renew, create} {
				if !errors.Is(err, ashlar.Auth) {
					t.Errorf("%v: %v", p.Principal, err)
				}
			}
		}
	})
}

func TestTheSecretIsRetiredOnlyWhenNothingNeedsIt(t *testing.T) {
	inWorld(t, func(w *world) {
		stored := w.trust().Authority
		process := *n1
		retired := func(report wire.SyncTrust) bool {
			process.Incarnation++
			w.must(w.f.syncTrust, &process, &report)
			w.check(w.f.retireSecret(t.Context()))
			return w.trust().SecretRetired
		}
		if retired(wire.SyncTrust{Stored: stored}) {
			t.Fatal("an upgraded cluster has retired its secret")
		}
		w.MustChange(func(tx meta.Tx) error { key.StoreMark(tx, key.RetireSecret()); return nil })
		for _, report := range []wire.SyncTrust{{}, {Stored: stored, KeepSecret: true}, {Stored: stored, Invited: []string{"n4"}}} {
			if retired(report) {
				t.Fatalf("retired after the report %+v", report)
			}
		}
		if w.peers = []*rpc.Peer{{Name: "a mount"}}; retired(wire.SyncTrust{Stored: stored}) {
			t.Fatal("retired while a client uses it")
		}
		if w.peers = nil; !retired(wire.SyncTrust{Stored: stored}) {
			t.Error("not retired")
		}
	})
}

func TestALateReportAndARemovedNodeDoNotKeepTheSecret(t *testing.T) {
	inWorld(t, func(w *world) {
		pair, err := trust.NewKeyPair()
		w.check(err)
		w.must(w.f.certify, n1, &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: "n4"}, PublicKey: pair.Public})
		w.must(w.f.revoke, n1, &wire.Revoke{ID: trust.IDOf(pair.Public)})
		w.MustChange(func(tx meta.Tx) error { key.StoreMark(tx, key.RetireSecret()); return nil })
		w.must(w.f.syncTrust, n1, &wire.SyncTrust{Stored: w.trust().Authority, Invited: []string{"n4"}})
		w.must(w.f.syncTrust, n1, &wire.SyncTrust{})
		if w.check(w.f.retireSecret(t.Context())); !w.trust().SecretRetired {
			t.Error("the secret is not retired")
		}
	})
}

func TestALateReportDoesNotDelayARotation(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start()
		w.must(w.f.syncTrust, n1, &wire.SyncTrust{Stored: w.trust().Newest()})
		w.must(w.f.syncTrust, n1, &wire.SyncTrust{Stored: w.trust().Authority})
		if pending := w.must(w.f.getRotation, n1, nil).(*wire.RotationState).Pending; len(pending) > 0 {
			t.Errorf("pending: %+v", pending)
		}
	})
}

func TestAJoinWithoutALeaderRevokesOnlyTheEarlierCertificate(t *testing.T) {
	inWorld(t, func(w *world) {
		newKey := func() []byte {
			pair, err := trust.NewKeyPair()
			w.check(err)
			return pair.Public
		}
		voucher, earlier, provisional, second := newKey(), newKey(), newKey(), newKey()
		w.must(w.f.certify, n1, &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: "n1"}, PublicKey: voucher})
		w.must(w.f.certify, n1, &wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: "n2"}, PublicKey: earlier})
		n2 := &rpc.Peer{Role: wire.RoleNode, Name: "n2", Principal: wire.Principal{
			Kind: wire.PrincipalNode, Name: "n2", ID: trust.IDOf(voucher), Provisional: trust.IDOf(provisional), Authority: w.trust().Authority,
		}}
		w.start()
		w.advance(wire.RotationClients)
		w.must(w.f.renewCertificate, n2, &wire.RenewCertificate{Authority: w.trust().Authority, PublicKey: second})
		w.must(w.f.renewCertificate, n2, &wire.RenewCertificate{Authority: w.trust().Other, PublicKey: provisional})
		if got, want := w.trust().Revoked, []wire.KeyID{trust.IDOf(earlier)}; !slices.Equal(got, want) {
			t.Errorf("revoked: %v, want %v", got, want)
		}
		k, err := leader.Query(w, func(tx meta.Tx) (*wire.Key, error) { return authority.Find(tx, trust.IDOf(provisional)) })
		if w.check(err); k.By != "node:n1" {
			t.Errorf("the key's creator is %s, want its voucher", k.By)
		}
	})
}

// backup returns a copy of the metadata of the CA.
func (w *world) backup() *metatest.Mem {
	copied := new(metatest.Mem)
	w.check(w.Read(func(tx meta.Tx) error {
		tx.Scan([]byte{0}, []byte{0xff}, func(k, v []byte) bool { copied.Set(slices.Clone(k), slices.Clone(v)); return true })
		return nil
	}))
	return copied
}

func TestARestoreNeverBringsBackAReplacedCA(t *testing.T) {
	for _, remembered := range []bool{true, false} {
		inWorld(t, func(w *world) {
			replaced := w.trust().Authority
			backups := []*metatest.Mem{w.backup()}
			w.start()
			backups = append(backups, w.backup())
			w.advance(wire.RotationClients)
			backups = append(backups, w.backup())
			w.advance(wire.RotationNone)
			r := &Restore{Now: 1, Secret: w.f.keyRing.Secret(), Newest: new(wire.Trust)}
			if remembered {
				r.Newest = w.trust()
			}
			for step, tx := range backups {
				_, err := r.RepeatRotations(tx)
				w.check(err)
				s, err := authority.Load(tx)
				w.check(err)
				// Without a node that remembers it, nothing proves that the second phase has ended.
				if mayAccept := !remembered && step > 0; s.Accepts(replaced) && !mayAccept || bytes.Equal(s.Authority, replaced) {
					t.Errorf("step %d, remembered %v: the replaced CA is valid", step, remembered)
				}
				if known := remembered || step > 0; s.Accepts(w.trust().Authority) != known {
					t.Errorf("step %d, remembered %v: the current certificates are valid: %v", step, remembered, !known)
				}
				if _, err := trust.OpenAuthority(s.Authority, s.EncryptedKey, vault.Parse(r.Secret).Current); err != nil {
					t.Errorf("step %d, remembered %v: %v", step, remembered, err)
				}
			}
		})
	}
}
