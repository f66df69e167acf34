package acl

import (
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// gains tries every user with every set of groups.
func gains(p, limit Protection) bool {
	for n := range uint32(4 * 8) {
		c := &ashlar.Cred{UID: 1 + n%4, GID: 9}
		for gid := range uint32(3) {
			if n/4&(1<<gid) != 0 {
				c.Groups = append(c.Groups, gid)
			}
		}
		for _, perm := range []uint16{Read, Write, Execute} {
			if (c.UID == p.UID || p.grants(c, perm)) && c.UID != limit.UID && !limit.grants(c, perm) {
				return true
			}
		}
	}
	return false
}

func randomProtection(rng *rand.Rand) Protection {
	p := Protection{Permissions: randomPermissions(rng), UID: rng.Uint32N(3)}
	p.Mode |= 0o100
	if p.ACL != nil {
		p.ACL.Find(User).ID = 1 + rng.Uint32N(3)
	}
	return p
}

func TestAProtectionExceedsAnotherOnlyIfAUserGains(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		p, limit := randomProtection(rng), randomProtection(rng)
		if got := p.Exceeds(limit); got != gains(p, limit) || p.Exceeds(p) {
			t.Fatalf("%+v exceeds %+v: %v", p, limit, got)
		}
	}
}

func TestNoStepTowardAProtectionExceedsIt(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		p, next := randomProtection(rng), randomProtection(rng)
		interim, _ := p.Toward(next)
		chowned := interim
		chowned.UID, chowned.GID = next.UID, next.GID
		stripped := chowned
		if next.ACL == nil {
			stripped.ACL = nil
		}
		if gains(interim, next) || gains(chowned, next) || gains(stripped, next) || p.UID == next.UID && gains(interim, p) {
			t.Fatalf("%+v is not between %+v and %+v", interim, p, next)
		}
	}
}

func TestAChangedWindowsACLCountsAsWider(t *testing.T) {
	open := Protection{Permissions: Permissions{Mode: 0o644}}
	denying := open
	denying.Windows = []byte("deny")
	if interim, _ := open.Toward(denying); !open.Exceeds(denying) || denying.Exceeds(open) || interim.Mode != 0o600 {
		t.Errorf("the Windows ACL is ignored; the interim mode is %o", interim.Mode)
	}
}
