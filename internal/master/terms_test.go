package master

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type lockTerms struct{ first, last uint64 }

func (s *lockTerms) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &s.first)
	wire.U64(c, &s.last)
}

func TestLocksStayReclaimableAcrossARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		run := func() (span lockTerms) {
			c.startAll()
			n := c.leader()
			eventually(t, "the term is recorded", func() bool {
				_, err := key.Load(&readTx{store: n.master.store}, key.LockTerms(), &span)
				return err == nil && span.last == n.master.lead.Load().term
			})
			c.stop(n.name)
			return span
		}
		if before, after := run(), run(); after.first != before.first || after.last <= before.last {
			t.Errorf("the span of terms was %v and is %v, want it extended", before, after)
		}
	})
}
