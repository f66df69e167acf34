package session

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// LowWaterStep is how far a session's lowest unanswered sequence runs ahead of
// its low-water mark before results are dropped: the session's record is written, and
// results are deleted, once in so many operations.
const LowWaterStep = 64

// Kept results of one session are at most this many.
const resultsMax = LowWaterStep + ashlar.SessionWindow

// result is the record of an operation's result: a reply or an error.
type result struct {
	Reply wire.Message // a wire.ErrorMessage for an error
}

func (r *result) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Any(c, &r.Reply)
}

// Begin admits a change of a session (I-3). If it has been done, done is true
// and reply or failure is what it was answered; otherwise the caller evaluates
// it and calls Keep. err refuses it, and is not a result.
func Begin(tx key.Tx, s *Session, seq, lowest uint64) (reply wire.Message, failure error, done bool, err error) {
	switch {
	case seq == 0:
		err = ashlar.E("session", ashlar.Invalid, "", errors.New("the request has no sequence number (a bug or version mismatch in the sender)"))
	case seq < s.LowWater || seq < lowest:
		err = ashlar.E("session", ashlar.OutcomeUnknown, "", nil)
	case seq-max(lowest, s.LowWater) >= ashlar.SessionWindow:
		err = ashlar.E("session", ashlar.Overloaded, "", errors.New("the client's session has too many requests in progress"))
	}
	if err != nil {
		return nil, nil, false, err
	}
	var r result
	ok, err := key.Load(tx, key.Result(s.ID, seq), &r)
	if err != nil || !ok {
		return nil, nil, false, err
	}
	if e, isError := r.Reply.(*wire.ErrorMessage); isError {
		var detail error
		if e.Detail != "" {
			detail = errors.New(e.Detail)
		}
		return nil, ashlar.E(e.Op, e.What, e.Subject, detail), true, nil
	}
	return r.Reply, nil, true, nil
}

// Outcome returns what became of a change of a session that is not open any more.
func Outcome(tx key.Tx, m *wire.Outcome) (*wire.OutcomeReply, error) {
	s, err := Get(tx, m.Session)
	switch {
	case err != nil:
		return nil, err
	case s != nil && s.State == Open:
		return nil, ashlar.E("outcome", ashlar.NotReady, "", errors.New("the outcome of the request is not final yet, because the session that sent it is still open"))
	case s == nil || m.Seq < s.LowWater:
		return nil, ashlar.E("outcome", ashlar.OutcomeUnknown, "", nil)
	}
	kept, err := Kept(tx, m.Session, m.Seq)
	if kept == nil {
		return &wire.OutcomeReply{}, err
	}
	b, err := wire.Encode(nil, kept)
	return &wire.OutcomeReply{Done: true, Result: b}, err
}

// Kept returns the result of a change, nil if none is kept.
func Kept(tx key.Tx, id ashlar.SessionID, seq uint64) (wire.Message, error) {
	var r result
	if _, err := key.Load(tx, key.Result(id, seq), &r); err != nil {
		return nil, err
	}
	return r.Reply, nil
}

// IsResult tells whether an error is the result of an operation, to be kept
// and answered again, rather than a refusal to try it.
func IsResult(err error) bool {
	switch k := ashlar.KindOf(err); k {
	case ashlar.Other, ashlar.NoSession, ashlar.OutcomeUnknown, ashlar.Corrupt, ashlar.IO, ashlar.Canceled:
		return false
	default:
		return !k.Retryable()
	}
}

// Keep keeps the result of an operation that Begin admitted, and drops those
// that the session does not wait for any more.
func Keep(tx key.Tx, s *Session, seq, lowest uint64, reply wire.Message, failure error) {
	if failure != nil {
		m := &wire.ErrorMessage{What: ashlar.KindOf(failure)}
		var e *ashlar.Error
		if errors.As(failure, &e) {
			m.Op, m.Subject = e.Op, e.Subject
			if e.Err != nil {
				m.Detail = e.Err.Error()
			}
		}
		reply = m
	}
	r := result{Reply: reply}
	tx.Set(key.Result(s.ID, seq), key.EncodeSize(&r, 200))
	raise(tx, s, lowest)
}

// raise raises a session's low-water mark to lowest once it is LowWaterStep ahead. Begin
// admits nothing SessionWindow above lowest and every Keep leaves the low-water mark
// less than LowWaterStep below it: no result is at or above LowWater+resultsMax,
// which bounds the deletions.
func raise(tx key.Tx, s *Session, lowest uint64) {
	if lowest < s.LowWater+LowWaterStep {
		return
	}
	for seq := s.LowWater; seq < min(lowest, s.LowWater+resultsMax); seq++ {
		tx.Delete(key.Result(s.ID, seq))
	}
	s.LowWater = lowest
	key.Store(tx, key.Session(s.ID), s)
}
