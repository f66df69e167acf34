package enrol

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestATokenEndsWithTheCredentialOfItsCreator(t *testing.T) {
	oldCA, newCA := []byte("old"), []byte("new")
	accepted, retired := wire.Trust{Authority: oldCA}, wire.Trust{Authority: oldCA, SecretRetired: true}
	rotating := wire.Trust{Authority: oldCA, SecretRetired: true, Rotation: wire.Rotation{Phase: wire.RotationNodes, Other: newCA}}
	rotated := wire.Trust{Authority: newCA, SecretRetired: true, Rotation: wire.Rotation{Bridges: [][]byte{newCA}}}
	console := rpc.Peer{Local: true, Principal: wire.Principal{Kind: wire.PrincipalNode, Authority: oldCA}}
	for _, c := range []struct {
		name        string
		token       invitation // by the secret, unless it says otherwise
		trust       wire.Trust
		earlyTokens bool
		want        bool
	}{
		{"accepted secret", invitation{authority: oldCA}, accepted, false, true},
		{"retired secret", invitation{authority: oldCA}, retired, true, false},
		{"early token after the automatic retirement", invitation{}, retired, true, true},
		{"early token after retire-secret", invitation{}, retired, false, false},
		{"early token during a rotation", invitation{}, rotating, true, false},
		{"console's token from before a rotation", invitation{by: console, authority: oldCA}, rotated, false, false},
		{"console's token from after a rotation", invitation{by: console, authority: newCA}, rotated, false, true},
	} {
		if got := c.token.authorized(&c.trust, c.earlyTokens); got != c.want {
			t.Errorf("%s: authorized is %v, want %v", c.name, got, c.want)
		}
	}
}
