package file

// A database syncs its log after every small write. Once a file shows this pattern, each write goes
// to stable storage at once, and the sync only waits for it. That saves the time between the two
// calls. With the flag Through, it also saves a round trip. A wrong guess costs one disk sync.

// earlySyncAfter is how many syncs in a row must each follow exactly one write.
const earlySyncAfter = 4

// syncPattern detects a file that is synced after every write. inode.mu guards it.
type syncPattern struct {
	writes int // since the last sync, at most 2
	streak int // syncs in a row that followed one write, at most earlySyncAfter
}

// wrote notes a write, and reports whether a sync is expected next.
func (p *syncPattern) wrote() bool {
	if p.writes = min(p.writes+1, 2); p.writes > 1 {
		p.streak = 0
	}
	return p.streak == earlySyncAfter
}

// synced notes the start of a sync.
func (p *syncPattern) synced() {
	if p.writes == 1 {
		p.streak = min(p.streak+1, earlySyncAfter)
	}
	p.writes = 0
}

// syncsEarly notes a write that went into an extent, and reports whether the extent should go to
// stable storage now. That helps only if the file has no other unsynced data. mu must be held.
func (i *inode) syncsEarly(e *extent) bool {
	s := &i.stored
	return s.pattern.wrote() && len(e.data) <= syncRunMax && i.dirty.m.Len() == 1 && s.whole && s.synced == s.plain
}
