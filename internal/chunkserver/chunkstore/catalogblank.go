package chunkstore

import "slices"

// An exact row proves that its blank pages of records describe holes. A crash makes the row partial
// until the file is surveyed, and the file can be lost before that. The blank pages therefore get
// content digests for that time, which survive the crash by the same rules as all others (I-16).

// blankDigest is the digest of a page that describes only holes.
var blankDigest = digestOf(nil, false)

// digestBlankPages adds these digests to a row that the disk's last opening has left. v.mu must be held.
func (v *catalog) digestBlankPages(e *entry, log *replayed) {
	// Older releases may still have to read a row that has no digests.
	if log == nil || len(e.digests) == 0 || len(e.synced) == 0 || e.unread || e.partial && !log.exact[e.key] {
		return
	}
	if id := &v.d.id; e.key.Group >= id.surveyedBelow || id.surveyRetry { // an older build did not record all writes
		return
	}
	if _, changed := log.later[e.key]; changed { // its unsynced writes are unknown
		return
	}
	for page := range pagesMost {
		written := boundOf(e.bounds(), page).written | boundOf(log.pendingBounds[e.key], page).written
		if written == 0 && (page >= len(e.digests) || e.digests[page] == 0) {
			v.setDigest(e, page, blankDigest)
		}
	}
}

// dropBlankDigests removes these digests after a survey, except for the pages that have a bit in keep.
// It reports whether the log must be flushed before the next write.
func (v *catalog) dropBlankDigests(e *entry, keep uint64) (flush bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !e.isLive() || !slices.Contains(e.digests, blankDigest) {
		return false
	}
	for page, sum := range e.digests {
		if sum == blankDigest && keep>>page&1 == 0 {
			v.setDigest(e, page, 0)
		}
	}
	e.trimDigests()
	return true
}

// trimDigests removes the unknown digests at the end. It keeps one, which shows that digests are enabled.
func (r *row) trimDigests() {
	end := len(r.digests)
	for end > 1 && r.digests[end-1] == 0 {
		end--
	}
	r.digests = slices.Clone(r.digests[:end])
}

// mayBeHoles reports whether a page has records, and all of their blocks are absent or lost.
func (p *pageRecords) mayBeHoles() bool {
	for _, r := range p.written() {
		for j := range perRegion {
			if s := r.state(j); s == Data || s == Zero {
				return false
			}
		}
	}
	return p.slots != 0
}
