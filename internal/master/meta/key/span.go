package key

import "github.com/ashlarfs/ashlar/internal/wire"

// TermSpan is the latest run of terms whose leaders have all maintained some kind of record. A
// leader of an earlier release does not know the kind, so its term ends the run.
type TermSpan struct{ First, Last uint64 }

func (s *TermSpan) Fields(c *wire.Codec) {
	Version(c, 1)
	wire.U64(c, &s.First)
	wire.U64(c, &s.Last)
}

// Covers reports whether all leaders from the term since to the current term have maintained the records.
func (s *TermSpan) Covers(since, current uint64) bool { return s.First <= since && s.Last == current }

// ExtendSpan adds a term to the TermSpan at k. previous is the term of the last log entry before
// it. Elections without a winner may lie between the two.
func ExtendSpan(tx Tx, k []byte, term, previous uint64) error {
	var span TermSpan
	found, err := Load(tx, k, &span)
	if err != nil {
		return err
	}
	if !found || span.Last != previous {
		span.First = term
	}
	span.Last = term
	Store(tx, k, &span)
	return nil
}
