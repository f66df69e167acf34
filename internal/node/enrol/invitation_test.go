package enrol

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestOnlyAnEarlyTokenOutlivesTheSecret(t *testing.T) {
	rotating := wire.Trust{SecretRetired: true}
	rotating.Phase = wire.RotationNodes
	for _, c := range []struct {
		name  string
		early bool
		trust wire.Trust
		want  bool
	}{
		{"accepted secret", false, wire.Trust{}, true},
		{"retired secret", false, wire.Trust{SecretRetired: true}, false},
		{"early token", true, wire.Trust{SecretRetired: true}, true},
		{"early token during a rotation", true, rotating, false},
	} {
		v := invitation{by: rpc.Peer{Holder: wire.Holder{Kind: wire.HolderSecret}}, early: c.early}
		if got := v.authorized(&c.trust); got != c.want {
			t.Errorf("%s: authorized is %v, want %v", c.name, got, c.want)
		}
	}
}
