package host

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// traceKeys is where the keys of notes begin that are traces, by slot.
	traceKeys    = 1 << 63
	traceVersion = 1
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

// Answer is what a call was told.
type Answer struct {
	Attempt
	Bytes []byte
}

// Trace is how far a call has come: the answer if a host has left that, otherwise its steps. Each is noted in the entry
// of the log that makes it (I-3).
//
//	+---------+------+--------+-------+------------------------------------+
//	| version | call | answer | steps | each: name, inode, generation      |
//	| u8      | u64  | bytes  | u32   |       u16   u64    u32             |
//	+---------+------+--------+-------+------------------------------------+
type Trace struct {
	Answer
	Steps []Step
}

func (r *Trace) fields(c *wire.Codec) {
	v := uint8(traceVersion)
	if wire.U8(c, &v); v != traceVersion {
		c.Fail("unsupported trace version %d", v)
	}
	wire.U64(c, &r.Call)
	wire.Blob(c, &r.Bytes, AnswerMax)
	wire.List(c, &r.Steps, stepsMax, func(c *wire.Codec, s *Step) {
		wire.U16(c, &s.Name)
		wire.U64(c, &s.Inode)
		wire.U32(c, &s.Gen)
	})
}

func (r *Trace) encode() wire.Note {
	c := wire.Encoder(make([]byte, 0, 48+len(r.Bytes)))
	r.fields(c)
	return wire.Note{Key: traceKeys | uint64(r.Slot), Value: c.Bytes()}
}

func (a Answer) note() wire.Note { return (&Trace{Answer: a}).encode() }

func decodeTrace(n wire.Note) (r Trace, good bool) {
	c := wire.Decoder(n.Value)
	r.Slot = uint32(n.Key)
	r.fields(c)
	return r, c.Finish() == nil
}

// Trace returns, once, what earlier hosts have done of a call, and whether that is anything.
func (t *Tenant) Trace(a Attempt) (Trace, bool) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	r, found := t.traces[a.Slot]
	if !found || r.Call != a.Call {
		return Trace{Answer: Answer{Attempt: a}}, false
	}
	delete(t.traces, a.Slot)
	return r, true
}

// TraceOf is Trace for a call that does not say its slot.
func (t *Tenant) TraceOf(call uint64) (furthest Trace) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for slot, r := range t.traces {
		if r.Call == call {
			if delete(t.traces, slot); len(r.Steps) > len(furthest.Steps) {
				furthest = r
			}
		}
	}
	return furthest
}

// Stepping returns a context under which a change is noted as the next step of a call.
func (t *Tenant) Stepping(ctx context.Context, r Trace, name uint16) context.Context {
	r.Steps = append(slices.Clip(r.Steps), Step{Name: name})
	n := r.encode()
	return t.noting(ctx, n.Key, n.Value[:len(n.Value)-wire.ResultSize]) // the masters know the file
}

// noting returns a context under which a note is put together with a change.
func (t *Tenant) noting(ctx context.Context, key uint64, value []byte) context.Context {
	a := t.acting
	a.Key, a.Value = key, value
	return masterconn.For(ctx, &a)
}
