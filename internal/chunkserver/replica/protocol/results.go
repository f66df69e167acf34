package protocol

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Receipt says that a client's write was applied. It is stored in the write's transaction.
type Receipt struct {
	Session ashlar.SessionID
	Seq     uint64
	// Lowest is the session's lowest write that still awaits a reply.
	Lowest uint64
	// Forgotten is the session's highest write whose receipt may have been evicted.
	Forgotten uint64
}

// Outcome is what a replica knows about a write.
type Outcome uint8

const (
	// NotApplied writes may be applied.
	NotApplied Outcome = iota
	// Unknown writes must fail, because they could take effect twice or late.
	Unknown
	// Applied writes succeed without a change.
	Applied
)

// Results has the receipts of a group, so that a retry takes effect once (I-7). The zero value has none.
type Results struct {
	sessions map[ashlar.SessionID]*session
	// evicted is the highest session that was evicted.
	evicted ashlar.SessionID
}

type session struct {
	lowest, forgotten uint64
	used              extent.Version // without the nonce
	writes            map[uint64]Outcome
}

func (t *Results) session(id ashlar.SessionID) *session {
	if t.sessions == nil {
		t.sessions = map[ashlar.SessionID]*session{}
	}
	if t.sessions[id] == nil {
		t.sessions[id] = &session{writes: map[uint64]Outcome{}}
	}
	return t.sessions[id]
}

// raise forgets the writes that the session no longer waits for.
func (s *session) raise(lowest, forgotten uint64, used extent.Version) {
	if s.forgotten, s.used = max(s.forgotten, forgotten), Later(s.used, used); lowest > s.lowest {
		s.lowest = lowest
		maps.DeleteFunc(s.writes, func(seq uint64, _ Outcome) bool { return seq < lowest })
	}
}

// Check returns the outcome of a write, and completes its receipt. retry says that an earlier attempt may have been sent.
func (t *Results) Check(r *Receipt, retry bool) Outcome {
	s := t.sessions[r.Session]
	switch {
	case s == nil && r.Session <= t.evicted:
		s = &session{forgotten: r.Seq + ashlar.WriteWindow}
	case s == nil:
		return NotApplied
	}
	if r.Forgotten = s.forgotten; r.Seq < s.lowest || retry && r.Seq <= s.forgotten && s.writes[r.Seq] == NotApplied {
		return Unknown
	}
	return s.writes[r.Seq]
}

// Add adds the receipt of an operation, unless the write's outcome is already recorded.
func (t *Results) Add(r Receipt, v extent.Version) {
	s := t.session(r.Session)
	if s.raise(r.Lowest, r.Forgotten, extent.Version{Epoch: v.Epoch, Op: v.Op}); r.Seq >= s.lowest && s.writes[r.Seq] == NotApplied {
		s.writes[r.Seq] = Applied
	}
}

// Import adds the outcome of a write of a release up to 0.15.0. The next takeover does not evict it.
func (t *Results) Import(id ashlar.SessionID, seq uint64, outcome Outcome) {
	s := t.session(id)
	s.used, s.writes[seq] = extent.Version{Op: 1}, max(s.writes[seq], outcome)
}

// Forget notes that the receipts of a session up to a write may be missing. For session 0, seq is the highest
// session of which all may be.
func (t *Results) Forget(id ashlar.SessionID, seq uint64) {
	if id == 0 {
		t.evicted = max(t.evicted, ashlar.SessionID(seq))
	} else {
		t.session(id).raise(0, seq, extent.Version{})
	}
}

// Expect adds the writes that only another replica knows as Unknown. It must precede taking their data.
func (t *Results) Expect(other *Results) {
	t.merge(other, func(own, theirs Outcome) Outcome { return cmp.Or(own, min(theirs, Unknown)) })
}

// Confirm adds the writes that another replica has applied. It must follow taking all its data.
func (t *Results) Confirm(other *Results) {
	t.merge(other, func(own, theirs Outcome) Outcome { return max(own, theirs) })
}

// Doubt makes the writes Unknown on which another replica disagrees. It must precede taking that replica's state.
func (t *Results) Doubt(other *Results) {
	for id := range t.sessions {
		for seq := range t.sessions[id].writes {
			if s := other.sessions[id]; s == nil || s.writes[seq] != Applied {
				t.sessions[id].writes[seq] = Unknown
			}
		}
	}
	t.Expect(other)
}

func (t *Results) merge(other *Results, combine func(own, theirs Outcome) Outcome) {
	for id, theirs := range other.sessions {
		s := t.session(id)
		s.raise(theirs.lowest, theirs.forgotten, theirs.used)
		for seq, outcome := range theirs.writes {
			if seq >= s.lowest {
				s.writes[seq] = combine(s.writes[seq], outcome)
			}
		}
	}
	t.evicted = max(t.evicted, other.evicted)
}

// Clone returns an independent copy.
func (t *Results) Clone() *Results {
	c := new(Results)
	c.Confirm(t)
	return c
}

// Len returns the number of sessions and receipts.
func (t *Results) Len() (n int) {
	for _, s := range t.sessions {
		n += 1 + len(s.writes)
	}
	return n
}

// Evict removes the sessions that have been idle longest, until Len is within a limit. Only a takeover may
// do that: a late first attempt would look like a new write, but it names an earlier epoch.
//
// It keeps the sessions that have written after the stable mark. Another replica may yet roll those writes forward, and needs their receipts.
func (t *Results) Evict(limit int, stable extent.Version) {
	stable.Nonce = 0
	ids := slices.SortedFunc(maps.Keys(t.sessions), func(a, b ashlar.SessionID) int {
		return cmp.Or(t.sessions[a].used.Compare(t.sessions[b].used), cmp.Compare(a, b))
	})
	for n := t.Len(); n > limit && t.sessions[ids[0]].used.Compare(stable) <= 0; ids = ids[1:] {
		n -= 1 + len(t.sessions[ids[0]].writes)
		t.evicted = max(t.evicted, ids[0])
		delete(t.sessions, ids[0])
	}
}

// Encode returns the stored form.
func (t *Results) Encode() string {
	b := coding.AppendUints(nil, uint64(t.evicted))
	for _, id := range slices.Sorted(maps.Keys(t.sessions)) {
		s := t.sessions[id]
		b = coding.AppendUints(b, uint64(s.used.Epoch), s.used.Op, uint64(id), s.lowest, s.forgotten, uint64(len(s.writes)))
		for _, seq := range slices.Sorted(maps.Keys(s.writes)) {
			b = coding.AppendUints(b, seq-s.lowest, uint64(s.writes[seq]))
		}
	}
	return string(b)
}

// DecodeResults decodes results. The empty string has none.
func DecodeResults(stored string) (*Results, error) {
	t, r := new(Results), coding.NewReader([]byte(stored))
	if r.Len() > 0 {
		t.evicted = ashlar.SessionID(r.Uint())
	}
	for r.Len() > 0 {
		used, s := extent.Version{Epoch: ashlar.Epoch(r.Uint()), Op: r.Uint()}, t.session(ashlar.SessionID(r.Uint()))
		s.raise(r.Uint(), r.Uint(), used)
		for range r.Count() {
			seq := s.lowest + r.Uint()
			s.writes[seq] = Outcome(r.UintUpTo(uint64(Applied)))
		}
	}
	return t, r.Finish()
}

// Encode returns the stored form of the receipt of an operation.
func (r Receipt) Encode(v extent.Version) string {
	return string(coding.AppendUints(v.Append(nil), uint64(r.Session), r.Seq, r.Lowest, r.Forgotten))
}

// DecodeReceipt decodes a receipt and the version of its operation.
func DecodeReceipt(stored string) (Receipt, extent.Version, error) {
	r := coding.NewReader([]byte(stored))
	v := extent.ReadVersion(r)
	receipt := Receipt{ashlar.SessionID(r.Uint()), r.Uint(), r.Uint(), r.Uint()}
	return receipt, v, r.Finish()
}

// Slots numbers the stored receipts of a term. It reuses the numbers, so that most receipts never reach the index.
type Slots struct {
	count int
	free  []int
	taken map[ashlar.SessionID][]slot
}

type slot struct {
	number int
	seq    uint64
}

// Take returns a slot whose receipt is no longer needed. Stored or Release must follow.
func (s *Slots) Take() int {
	if n := len(s.free) - 1; n >= 0 {
		number := s.free[n]
		s.free = s.free[:n]
		return number
	}
	s.count++
	return s.count - 1
}

// Release gives back a slot that was not written.
func (s *Slots) Release(number int) { s.free = append(s.free, number) }

// Stored notes that a slot has a receipt. That one makes those below its Lowest unnecessary.
func (s *Slots) Stored(number int, r Receipt) {
	if s.taken == nil {
		s.taken = map[ashlar.SessionID][]slot{}
	}
	s.taken[r.Session] = append(slices.DeleteFunc(s.taken[r.Session], func(old slot) bool {
		if old.seq < r.Lowest {
			s.Release(old.number)
		}
		return old.seq < r.Lowest
	}), slot{number, r.Seq})
}

// Len returns the number of slots.
func (s *Slots) Len() int { return s.count }
