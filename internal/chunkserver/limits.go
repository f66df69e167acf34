package chunkserver

import (
	"cmp"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits are the bounds of a chunkserver's tables. A zero field has its default. Only tests set
// them, to reach the edges. docs/internals/bounded-tables.md says what happens there.
type Limits struct {
	// TombstoneAge is how long a merged layer is remembered at least. It must exceed the clients'
	// lifetime of an object reference by the time that a request can be on its way.
	TombstoneAge time.Duration
	// TombstonesKept is how many merged layers of a group are remembered whatever their age.
	TombstonesKept int
	// TombstonesMax is the number of remembered merged layers at which a group refuses merges.
	TombstonesMax int
	// DeletedAge is how long a primary remembers a deleted layer at least. It must exceed the time
	// that a request can be on its way.
	DeletedAge time.Duration
	// DeletedMax is the number of remembered deleted layers at which a group forgets those that are
	// old enough, or else refuses deletions.
	DeletedMax int
	// Results is how many results of finished writes a group keeps for retries.
	Results int
	// Sessions is how many sessions a group keeps results of.
	Sessions int
	// StripeRetention and StripeAudit are tier.Config's Retention and AuditEvery.
	StripeRetention, StripeAudit time.Duration
	// StripeMin is its MinBytes.
	StripeMin uint64
}

func (l *Limits) setDefaults() {
	l.TombstoneAge = cmp.Or(l.TombstoneAge, 2*wire.ObjectLifetime)
	l.TombstonesKept = cmp.Or(l.TombstonesKept, 4096)
	l.TombstonesMax = cmp.Or(l.TombstonesMax, 1<<16)
	l.DeletedAge = cmp.Or(l.DeletedAge, 2*time.Minute) // twice the life of a ticket
	l.DeletedMax = cmp.Or(l.DeletedMax, 1<<16)
}
