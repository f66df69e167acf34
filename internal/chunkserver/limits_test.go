package chunkserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestFullTablesRefuseInsteadOfForgetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 1, func(n *node) { n.limits = Limits{TombstonesKept: 1, TombstonesMax: 2, DeletedMax: 5} })
		c.makeGroup(1, 0)
		data := pattern(4096, 1)
		c.mustWrite(1, 10, 0, 0, data)
		for _, l := range []ashlar.LayerID{10, 20} {
			c.freeze(l, l+10, l+11)
			c.remove(l + 11)
			c.merge(l, l+10)
		}
		c.freeze(30, 40, 41)
		c.remove(41)
		g := c.groupNow(1)
		order := func(m, reply wire.Message) error { return c.asMaster(t.Context(), g.Members[0].Addr, m, reply) }
		wantKind(t, order(&wire.Merge{Group: 1, Epoch: g.Epoch, Layer: 30, Into: 40, Term: 1}, &wire.MergeReply{}), ashlar.Overloaded)
		wantKind(t, order(&wire.DeleteLayers{Group: 1, Epoch: g.Epoch, Layers: []ashlar.LayerID{50}, Term: 1}, nil), ashlar.Overloaded)
		wantKind(t, c.write(1, 21, 0, 0, data), ashlar.Stale)

		c.nodes[0].stop()
		c.nodes[0].start()
		wantKind(t, c.write(1, 10, 0, 0, data), ashlar.WrongGeneration)
		c.mustRead(1, 40, 0, 0, data)
	})
}

func TestFullTablesForgetEntriesThatAreOldEnough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 1, func(n *node) {
			n.limits = Limits{TombstonesKept: 1, TombstonesMax: 2, TombstoneAge: time.Nanosecond, DeletedMax: 2, DeletedAge: time.Nanosecond}
		})
		c.makeGroup(1, 0)
		data := pattern(4096, 1)
		c.mustWrite(1, 10, 0, 0, data)
		for l := ashlar.LayerID(10); l < 60; l += 10 {
			c.freeze(l, l+10, l+11)
			c.remove(l + 11)
			c.merge(l, l+10)
		}
		c.mustRead(1, 60, 0, 0, data)
		if n := c.nodes[0].cs.incarnation.Load().primary(1).merger.expireTombstones(); n != 1 {
			t.Errorf("%d merged layers are remembered", n)
		}
	})
}

// A request for a cut that arrives again must not cut newer data, however many other
// objects were used in between.
func TestACutIsRememberedAmongManyOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		s := c.nodes[0].cs.incarnation.Load().primary(1)
		gens := make([]wire.ObjectGen, 1<<16+1)
		for i := range gens {
			gens[i] = wire.ObjectGen{Layer: ashlar.LayerID(100 + i), Gen: 2}
		}
		if err := s.d.store.SetGenerations(1, gens); err != nil {
			t.Fatal(err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, o := range gens {
			s.layers.noteRaised(o.Layer, o.Gen)
		}
		for _, o := range gens {
			if !s.layers.isRaised(o.Layer, o.Gen) {
				t.Fatalf("the cut of layer %d was forgotten", o.Layer)
			}
		}
	})
}
