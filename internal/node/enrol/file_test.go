package enrol

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDamageToOneCopyOfTheFileLosesNoRevocation(t *testing.T) {
	file, cluster := filepath.Join(t.TempDir(), "trust"), ashlar.ClusterID{1}
	authority, err := trust.NewAuthority(cluster)
	must(t, err)
	key, err := trust.NewKeyPair()
	must(t, err)
	certificate, err := authority.Issue(&wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: "n1"}, PublicKey: key.Public}, time.Now())
	must(t, err)
	c, err := trust.NewCredential(key, certificate, authority.Certificate())
	must(t, err)
	stale, err := c.Text(&wire.Trust{Version: 1, Authority: authority.Certificate()})
	must(t, err)
	current := &wire.Trust{Version: 2, Authority: authority.Certificate(), SecretRetired: true}
	truncated := stale[:bytes.Index(stale, []byte("-----BEGIN ASHLAR"))]

	for what, b := range map[string][]byte{"zeroed": make([]byte, len(stale)), "stale": stale, "truncated": truncated} {
		for _, name := range []string{file, file + mirrorSuffix} {
			must(t, errors.Join(Machine{}.save(file, &trust.Stored{Credentials: []*trust.Credential{c}, Trust: current}), os.WriteFile(name, b, 0o600)))
			keyRing, err := Open(file, cluster, "n1", nil)
			if err != nil || keyRing.Credential() == nil || !keyRing.Trust().SecretRetired {
				t.Fatalf("%s %s: the certificate or the revocation is lost: %v", name, what, err)
			}
			if must(t, NewRenewer(RenewerConfig{File: file, KeyRing: keyRing}).save()); (Machine{}).mirroredText(file) == nil {
				t.Errorf("%s %s: the file was not rewritten", name, what)
			}
		}
	}

	must(t, os.Remove(file))
	if keyRing, err := Open(file, cluster, "n1", nil); err != nil || keyRing.Credential() != nil {
		t.Errorf("the mirror replaced a file that was removed: %v", err)
	}
}
