package acl

import (
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func randomPermissions(rng *rand.Rand) Permissions {
	bits := func() uint16 { return uint16(rng.IntN(8) | rng.IntN(8)) }
	p := Permissions{GID: rng.Uint32N(2), Mode: 0o600 | bits()<<3 | bits()}
	if rng.IntN(2) == 0 {
		p.ACL = List{
			{Owner, 0, NoID}, {User, bits(), rng.Uint32N(2)}, {Group, bits(), NoID}, {NamedGroup, bits(), rng.Uint32N(3)}, {Mask, 0, NoID}, {Other, 0, NoID},
		}.WithMode(p.Mode)
	}
	return p
}

func (p Permissions) grants(c *ashlar.Cred, perm uint16) bool {
	if p.ACL == nil || p.Mode&0o070 == 0 {
		return FromMode(p.Mode).Allows(c, p.GID, perm)
	}
	return p.ACL.WithMode(p.Mode).Allows(c, p.GID, perm)
}

func TestALimitedCopyGivesNoUserMoreThanItsSource(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		source, wanted := randomPermissions(rng), randomPermissions(rng)
		limited, hidden, moved := wanted, wanted, source.InGroup(wanted.GID)
		limited.Mode, hidden.Mode = wanted.LimitedTo(source), wanted.HiddenLike(source)
		if source.LimitedTo(source) != source.Mode {
			t.Fatalf("an exact copy of %+v loses permissions", source)
		}
		for n := range uint32(48) {
			c := &ashlar.Cred{UID: n % 3, GID: n / 3 % 4, Groups: []uint32{n / 12}}
			for _, perm := range []uint16{Read, Write, Execute} {
				if limited.grants(c, perm) && !wanted.grants(c, perm) || !source.grants(c, perm) &&
					(limited.grants(c, perm) || moved.grants(c, perm) || source.AllowsAll(perm) || perm == Read && hidden.grants(c, perm)) {
					t.Fatalf("%+v gains permission %d in a copy of %+v: %+v, %+v or %+v", c, perm, source, limited, hidden, moved)
				}
			}
		}
	}
}
