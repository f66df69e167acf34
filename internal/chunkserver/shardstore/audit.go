package shardstore

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

const (
	// auditBudget is the average work of one step of an audit, in names that are listed.
	auditBudget = 4096
	// auditVisit is the cost of reading the modification time of a directory.
	auditVisit = 16
	// auditListings is how often a directory is listed while it has the same modification time. A
	// deletion just after the first listing may leave that time unchanged, because clocks are coarse.
	auditListings = 2
)

// Audit finds shards that another program has deleted. It visits the directories of a store in turn, and lists
// those that have changed. A listing adds the missing shards to [Totals.Vanished].
type Audit struct {
	store   *Store
	credit  int         // work that may be done now; negative after a large directory
	pending []directory // that the current pass has not visited
	// seen has the current pass's listings, and before those of the previous pass.
	seen, before map[directory]listing
}

type directory struct {
	holding *Holding
	group   ashlar.PGID
}

// listing says how often a directory was listed with one modification time.
type listing struct {
	modified time.Time
	count    int
}

// NewAudit returns an audit that is not safe for concurrent use.
func NewAudit(s *Store) *Audit { return &Audit{store: s} }

// Step does a bounded amount of work.
func (a *Audit) Step() {
	if len(a.pending) == 0 {
		for _, h := range a.store.Holdings() {
			for _, g := range h.Groups() {
				a.pending = append(a.pending, directory{h, g})
			}
		}
		a.seen, a.before = map[directory]listing{}, a.seen
	}
	for a.credit = min(a.credit, 0) + auditBudget; a.credit > 0 && len(a.pending) > 0; a.pending = a.pending[1:] {
		a.visit(a.pending[0])
	}
}

func (a *Audit) visit(dir directory) {
	a.credit -= auditVisit
	var now listing
	if info, err := a.store.cfg.FS.Stat(dir.holding.groupDir(dir.group)); err == nil {
		now.modified = info.ModTime()
	}
	if last := a.before[dir]; !now.modified.IsZero() && now.modified.Equal(last.modified) {
		now = last
	}
	if now.count < auditListings {
		entries, err := dir.holding.List(dir.group)
		if a.credit -= len(entries); err == nil {
			now.count++
		}
	}
	a.seen[dir] = now
}
