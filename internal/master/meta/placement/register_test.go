package placement

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-6
func TestADelayedRegistrationDoesNotReplaceARunningChunkserver(t *testing.T) {
	const running, unrelated ashlar.Incarnation = 1 << 60, 1 << 50
	for name, c := range map[string]struct {
		inc     ashlar.Incarnation
		opens   uint64 // 10 for the running incarnation
		delayed bool
	}{
		"earlier attempt":                 {running - 1<<28, 10, true},
		"earlier process":                 {unrelated, 9, true},
		"repetition":                      {running, 10, false},
		"later attempt":                   {running + 1<<28, 10, false},
		"later attempt with an old disk":  {running + 1<<28, 9, false},
		"later attempt of an old release": {unrelated, 10, false},
		"later process":                   {unrelated, 11, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 2, 2)
			register := func(inc ashlar.Incarnation, opens uint64) error {
				r.session++
				id := wire.UUID{1}
				m := &wire.Register{Name: "b", Addr: "b", UUID: id, Incarnation: inc, Disks: []wire.DiskInfo{{UUID: id, Owner: opens}}}
				_, err := Register(&r.mem, r.now, func(ashlar.NodeID) (ashlar.SessionID, error) { return ashlar.SessionID(r.session), nil }, m)
				return err
			}
			r.ok(register(running, 10))
			r.ok(r.settle())
			if c.delayed {
				before := r.groups(true)
				err := register(c.inc, c.opens)
				if changed := r.groups(true) != before; changed || ashlar.KindOf(err) != ashlar.Busy {
					t.Fatalf("error %v, groups changed: %v", err, changed)
				}
				r.stop(1) // a machine that was restored from a snapshot gets in after the lease
			}
			r.ok(register(c.inc, c.opens))
		})
	}
}
