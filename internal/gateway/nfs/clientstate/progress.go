package clientstate

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// progressKeys is the first key of the notes that store the Progress of each slot.
	progressKeys    = 1 << 63
	progressVersion = 1
	// AnswerMax is the longest Answer, in bytes, and stepsMax the most steps of a call.
	AnswerMax = 4 << 10
	stepsMax  = 320
)

// Attempt names a call, also when it is sent again. Of each slot the last that changed something is remembered.
type Attempt struct {
	Slot uint32
	Call uint64
}

// Step is a change that a call has made, and the file that it was of.
type Step struct {
	Name  uint16
	Inode ashlar.Inode
	Gen   uint32
}

// Answer is the reply to a call.
type Answer struct {
	Attempt
	Bytes []byte
}

// Progress records how far a call has come: its reply if a gateway has stored that, and otherwise its steps. Each step
// is stored in the log entry that performs it (I-3).
//
//	+---------+------+--------+-------+------------------------------------+
//	| version | call | answer | steps | each: name, inode, generation      |
//	| u8      | u64  | bytes  | u32   |       u16   u64    u32             |
//	+---------+------+--------+-------+------------------------------------+
type Progress struct {
	Answer
	Steps []Step
}

func (r *Progress) fields(c *wire.Codec) {
	v := uint8(progressVersion)
	if wire.U8(c, &v); v != progressVersion {
		c.Fail("unsupported progress version %d", v)
	}
	wire.U64(c, &r.Call)
	wire.Blob(c, &r.Bytes, AnswerMax)
	wire.List(c, &r.Steps, stepsMax, func(c *wire.Codec, s *Step) {
		wire.U16(c, &s.Name)
		wire.U64(c, &s.Inode)
		wire.U32(c, &s.Gen)
	})
}

func (r *Progress) encode() wire.NFSEntry {
	c := wire.Encoder(make([]byte, 0, 48+len(r.Bytes)))
	r.fields(c)
	return wire.NFSEntry{Key: progressKeys | uint64(r.Slot), Value: c.Bytes()}
}

func (a Answer) note() wire.NFSEntry { return (&Progress{Answer: a}).encode() }

func decodeProgress(n wire.NFSEntry) (r Progress, good bool) {
	c := wire.Decoder(n.Value)
	r.Slot = uint32(n.Key)
	r.fields(c)
	return r, c.Finish() == nil
}

// Progress returns, once, the progress that earlier owners have made on a call, and whether there is any.
func (rec *Record) Progress(a Attempt) (Progress, bool) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	r, found := rec.inherited[a.Slot]
	if !found || r.Call != a.Call {
		return Progress{Answer: Answer{Attempt: a}}, false
	}
	delete(rec.inherited, a.Slot)
	return r, true
}

// ProgressOf is like Progress for a call without a slot.
func (rec *Record) ProgressOf(call uint64) (furthest Progress) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	for slot, r := range rec.inherited {
		if r.Call == call {
			if delete(rec.inherited, slot); len(r.Steps) > len(furthest.Steps) {
				furthest = r
			}
		}
	}
	return furthest
}

// Stepping returns a context under which a change is noted as the next step of a call.
func (rec *Record) Stepping(ctx context.Context, r Progress, name uint16) context.Context {
	r.Steps = append(slices.Clip(r.Steps), Step{Name: name})
	n := r.encode()
	return rec.noting(ctx, n.Key, n.Value[:len(n.Value)-wire.ResultSize]) // the masters know the file
}

// noting returns a context under which a note is put together with a change.
func (rec *Record) noting(ctx context.Context, key uint64, value []byte) context.Context {
	a := rec.acting
	a.Key, a.Value = key, value
	return masterconn.For(ctx, &a)
}
