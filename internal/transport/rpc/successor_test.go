package rpc

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func successorKeyOf(t *testing.T, s *site) []byte {
	t.Helper()
	key, err := s.Authority().SuccessorKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// newSuccessor returns a site that presents a successor key, and gives every key a read-only certificate.
func newSuccessor(t *testing.T, key []byte) (s *site) {
	s = newSite(t, ServerOptions{}, func(srv *Server) {
		srv.id.Cluster = ashlar.ClusterID{2}
		srv.id.KeyRing.AcceptPredecessors(func(wire.KeyID) ([]byte, error) { return key, nil })
		srv.Handle(kind[*wire.Recertify](), func(_ context.Context, r *Request) (wire.Message, error) {
			h := wire.Principal{Kind: wire.PrincipalKey, Name: r.Peer.Principal.Name, Rights: wire.Rights{ReadOnly: true}}
			der, err := s.Authority().Issue(&wire.Certify{Principal: h, PublicKey: r.Msg.(*wire.Recertify).PublicKey}, time.Now())
			return &wire.Recertified{Cluster: srv.id.Cluster, Certificate: der, Authority: s.Authority().Certificate()}, err
		})
	})
	return s
}

// follow connects to a site as a search for the leader does.
func follow(c *Client, s *site) error {
	err := s.call(c, &wire.GetAttr{})
	if err != nil {
		if err = c.FollowSuccessor(s.t.Context(), []string{s.addr}, err); err == nil {
			err = s.call(c, &wire.GetAttr{})
		}
	}
	return err
}

func TestOnlyAClientThatHasNeverConnectedFollowsASuccessor(t *testing.T) { // I-7
	old := newSite(t, ServerOptions{})
	restored := newSuccessor(t, successorKeyOf(t, old))
	for _, cluster := range []ashlar.ClusterID{testID.Cluster, {}} {
		fresh, running := holding(old.Key("fresh", wire.Rights{})), holding(old.Key("running", wire.Rights{}))
		fresh.Cluster, running.Cluster = cluster, cluster
		c := old.client(fresh)
		if err := follow(c, restored); err != nil || !fresh.KeyRing.Credential().Principal.ReadOnly {
			t.Errorf("a new client: %v, rights %+v", err, fresh.KeyRing.Credential().Principal.Rights)
		}
		if err := old.call(c, &wire.GetAttr{}); err == nil || c.MayFollowSuccessor() {
			t.Error("a client of the successor can change its cluster again")
		}
		c = old.client(running)
		old.must(c, &wire.GetAttr{})
		if err := follow(c, restored); err == nil || c.MayFollowSuccessor() {
			t.Error("a client of the old cluster reaches the successor")
		}
	}
}

func TestASuccessorRefusesTheNodesOfItsPredecessor(t *testing.T) {
	old := newSite(t, ServerOptions{})
	restored := newSuccessor(t, successorKeyOf(t, old))
	node := trust.NewKeyRing(nil, old.Credential(wire.Principal{Kind: wire.PrincipalNode, Name: "n1"}))
	if err := follow(old.client(holding(node)), restored); !errors.Is(err, ashlar.Auth) {
		t.Errorf("a node of the old cluster: %v", err)
	}
	admin := old.Key("ops", wire.Rights{Admin: true}).Credential().SuccessorKeyRing()
	if err := restored.call(old.client(holding(admin)), &wire.GetAttr{}); !errors.Is(err, ashlar.Auth) {
		t.Errorf("a request with the old certificate: %v", err)
	}
}

func TestAClientRefusesTheSuccessorOfAnotherCluster(t *testing.T) {
	old := newSite(t, ServerOptions{})
	other := newSuccessor(t, successorKeyOf(t, newSite(t, ServerOptions{})))
	c := old.client(holding(old.Key("web", wire.Rights{})))
	if err := follow(c, other); !errors.Is(err, ashlar.Auth) {
		t.Errorf("another cluster: %v", err)
	}
	old.must(c, &wire.GetAttr{})
}

func TestASuccessorKeyIsConstantAndIsNoClientKey(t *testing.T) {
	s := newSite(t, ServerOptions{})
	key := successorKeyOf(t, s)
	if !bytes.Equal(key, successorKeyOf(t, s)) {
		t.Error("two successor keys of one authority differ")
	}
	if _, _, err := trust.Parse(key); err == nil {
		t.Error("a successor key is accepted as a client key")
	}
}
