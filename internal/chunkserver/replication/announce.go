package replication

import "github.com/ashlarfs/ashlar"

// The masters count a member that left the in-sync set as up to date until the primary
// announces a change (L-5). A write does not wait to be applied for that. The masters'
// answer is one more acknowledgement that the write needs to complete.

// mastersBit stands for the masters in Op.pending.
const mastersBit = 1 << 63

// announcement is how far a member is with announcing the changes of its epoch.
type announcement uint8

const (
	announced   announcement = iota // or there is no need
	unannounced                     // the first change must be announced
	announcing                      // ActAnnounce was given
)

// Announce is called before a change of the group that is not a write, and tells whether
// the change may be made. If not, ActAnnounce follows, once in an epoch.
func (g *Group) Announce() bool {
	if g.announcement == unannounced {
		g.announcement = announcing
		g.emit(Action{Kind: ActAnnounce, Epoch: g.cfg.Epoch})
	}
	return g.announcement == announced
}

// IsAnnounced tells whether changes can complete without waiting for the masters.
func (g *Group) IsAnnounced() bool { return g.announcement == announced }

// Announced reports that the masters have logged the announcement of an epoch.
func (g *Group) Announced(e ashlar.Epoch) {
	if e != g.cfg.Epoch || g.announcement != announcing {
		return
	}
	g.announcement = announced
	switch g.phase {
	case Adopting:
		g.adopted()
	case Serving:
		for op := g.oldest; op != nil; {
			next := op.next
			op.pending &^= mastersBit
			g.complete(op)
			op = next
		}
		g.settle()
	}
}
