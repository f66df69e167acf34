package trust_test

import (
	"crypto/x509"
	"errors"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var node1 = wire.Principal{Kind: wire.PrincipalNode, Name: "n1"}

// rotating returns a node in the second phase of a rotation from old to next.
func rotating(old, next *trusttest.Cluster) *trust.KeyRing {
	n1 := old.Node("n1", "n1")
	n1.Update(&wire.Trust{Version: 2, Authority: next.Authority().Certificate(), Rotation: wire.Rotation{
		Phase: wire.RotationClients, Other: old.Authority().Certificate(), OtherGrantKey: n1.Trust().GrantKey,
		Bridges: [][]byte{must(old.Authority().Bridge(next.Authority()))},
	}, GrantKey: []byte("new")}, vault.Parse(secret).With([]byte("the second secret")).Text())
	n1.AddCredential(next.Credential(node1, "n1"))
	return n1
}

func finish(r *trust.KeyRing) {
	t := *r.Trust()
	t.Version, t.Rotation = t.Version+1, wire.Rotation{Bridges: t.Bridges}
	r.SetTrust(&t)
}

func connect(client, server *trust.KeyRing) (wire.Principal, error) {
	return serve(server, func(c net.Conn) { _, _, _ = client.Client(c) })
}

func TestTheOldCAIsValidUntilTheRotationFinishes(t *testing.T) {
	old, next := trusttest.New(t, secret), trusttest.New(t, secret)
	grant := old.Node("n2").Grant(1, 2, trust.Terms{})
	n1, web, renewed := rotating(old, next), old.Key("web", wire.Rights{}), next.Key("web", wire.Rights{})
	connected, err := connect(web, n1)
	_, grantErr := n1.Granted(1, 2, grant)
	if err := errors.Join(err, n1.Admits(&connected, ""), grantErr); err != nil {
		t.Fatalf("during the rotation: %v", err)
	}
	during := n1.Trust()
	finish(n1)
	n1.SetTrust(during) // a late message
	if _, err := connect(web, n1); err == nil {
		t.Error("a certificate of the old CA can connect")
	}
	if err := n1.Admits(&connected, ""); !errors.Is(err, ashlar.Auth) {
		t.Errorf("an open connection of the old CA: %v", err)
	}
	if _, err := n1.Granted(1, 2, grant); !errors.Is(err, trust.ErrGrantSignature) {
		t.Errorf("a grant of the old CA: %v", err)
	}
	if _, err := connect(renewed, n1); err != nil {
		t.Errorf("a certificate of the new CA: %v", err)
	}
}

func TestAnHTTPSClientNeedsEitherCA(t *testing.T) {
	old, next := trusttest.New(t, secret), trusttest.New(t, secret)
	n1 := rotating(old, next)
	finish(n1)
	chain := n1.Certificate()
	for _, known := range []*trusttest.Cluster{old, next} {
		o := x509.VerifyOptions{DNSName: "n1", Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
		o.Roots.AddCert(must(x509.ParseCertificate(known.Authority().Certificate())))
		o.Intermediates.AddCert(must(x509.ParseCertificate(chain.Certificate[1])))
		if _, err := chain.Leaf.Verify(o); err != nil {
			t.Error(err)
		}
	}
}

func TestANodeFileKeepsARotation(t *testing.T) {
	want := rotating(trusttest.New(t, secret), trusttest.New(t, secret)).Stored()
	got := must(trust.ParseStored(must(want.Text())))
	if len(got.Credentials) != 2 || !got.Credentials[1].Of(want.Trust.Other) ||
		!reflect.DeepEqual(got.Trust.Rotation, want.Trust.Rotation) || !reflect.DeepEqual(got.Secret, want.Secret) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func vouched(by *trust.Credential, name string) (*trust.Credential, error) {
	key := must(trust.NewKeyPair())
	certificate, voucher, err := by.Vouch(name, key.Public)
	if err != nil {
		return nil, err
	}
	return trust.NewCredential(key, certificate, by.Authority(), voucher)
}

func TestAProvisionalCertificateIsAsValidAsItsVoucher(t *testing.T) {
	c := trusttest.New(t, secret)
	n1, n3 := c.Node("n1"), c.Node("n3")
	n2, _, err := trust.Parse(must(must(vouched(n1.Credential(), "n2")).Text(nil)))
	if err != nil {
		t.Fatal(err)
	}
	h, err := connect(trust.NewKeyRing(nil, n2), n3)
	if err := errors.Join(err, n3.Admits(&h, "")); err != nil || h.String() != "node:n2" {
		t.Fatalf("got %v, %v", h, err)
	}
	if trust.Admits(&wire.Trust{Revoked: []wire.KeyID{trust.IDOf(n2.Key.Public)}}, &h, "") == nil {
		t.Error("it is valid after the revocation of its own key")
	}
	if c.Revoke(n1); n3.Admits(&h, "") == nil {
		t.Error("it is valid after the revocation of its voucher")
	}
	if _, err := vouched(n2, "n4"); err == nil {
		t.Error("a provisional certificate has vouched")
	}
	web := *c.Key("web", wire.Rights{Admin: true}).Credential()
	web.Principal.Kind = wire.PrincipalNode // as a modified client could
	if _, err := vouched(&web, "n4"); err == nil {
		t.Error("a client key has vouched")
	}
}

func TestARestartedNodeLearnsWhichKeysHaveExpired(t *testing.T) {
	web := wire.Principal{Kind: wire.PrincipalKey, ID: 7, Name: "web"}
	r := trust.NewKeyRing(secret, nil)
	r.Restore(&trust.Stored{Trust: &wire.Trust{Version: 2, Revoked: []wire.KeyID{web.ID}}})
	r.SetTrust(&wire.Trust{Version: 2, Revoked: []wire.KeyID{web.ID}, Expired: []wire.KeyID{web.ID}})
	if err := r.Admits(&web, ""); !errors.Is(err, ashlar.Auth) || !strings.Contains(err.Error(), "key web has expired") {
		t.Errorf("got %v", err)
	}
}
