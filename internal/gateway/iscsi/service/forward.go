package service

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// holdMax is how long commands wait for an image without a reachable owner. It exceeds the time to fence a failed
	// owner and assign a new one, and is shorter than any initiator's command timeout. Later commands fail immediately
	// until the image is reachable again, because its owner is then running and other paths lead to it.
	holdMax = 8 * time.Second
	// lookAgain is how often it is looked whether the image has come here.
	lookAgain = 20 * time.Millisecond
	// withdrawMax is how long the message may take that ends a command; it ends
	// by itself, too.
	withdrawMax = 3 * time.Second
)

// route leads a unit's commands to the gateway that has the image: it implements
// scsi.Remote.
type route struct {
	i          *image
	unit       uint64
	block      uint32 // the unit's
	delegation atomic.Pointer[readDelegation]
}

// forwards numbers the commands that this process has sent to others.
var forwards atomic.Uint64

func (r *route) Do(ctx context.Context, q *scsi.Request) (*scsi.Answer, error) {
	if q.Action == scsi.Execute && max(len(q.Command.Out), int(q.Command.InMax)) > ashlar.IOMax {
		if a, err, ok := r.doInPieces(ctx, q); ok {
			return a, err
		}
	}
	return r.do(ctx, q)
}

// do sends a request until it is answered, or known not to be.
func (r *route) do(ctx context.Context, q *scsi.Request) (*scsi.Answer, error) {
	view := r.i.s.view
	m := r.message(q)
	since := ^uint64(0)
	if c := q.Command; c != nil {
		if c.Waiter != nil {
			since = c.Since
		}
		defer view.sent.add(m.ID, c.Waiter)()
	}
	for end := time.Now().Add(holdMax); ; {
		next := view.next()
		if r.i.own.Load() != nil {
			clock.Sleep(ctx, clock.Real, time.Millisecond) // the unit is just being told
			return nil, scsi.ErrMoved
		}
		// Get the token before checking that this incarnation is valid. A command that stalls in between is then
		// refused here, or because of its token (I-9).
		w, ok := view.way(r.i.uuid, since)
		if r.i.reach(ok); !r.Reaches() {
			return nil, ashlar.E("forward", ashlar.Unreachable, r.i.name(), errors.New("cannot forward the SCSI command, because no reachable gateway owns the image"))
		}
		if ok && view.valid() {
			var a wire.Forwarded
			until, stops := r.i.s.conf.Clock.Now().Add(delegationTerm), r.i.s.stops.Load()
			m.To, m.Token, m.Since, m.Lost = w.incarnation, w.token, w.since, view.sent.unanswered.Load()
			err := view.send(ctx, &w, m, &a)
			if err != nil && !notSent(err) && q.Changes() {
				view.sent.unanswered.Add(1) // it may be executed yet
			}
			switch {
			case err == nil && (a.Outcome == wire.ForwardDone || a.Outcome == wire.ForwardStale):
				view.heard(&w, a.Timestamp)
				if a.Object != 0 {
					r.acceptDelegation(until, stops, a.Object)
				}
				return r.answer(&a), nil
			case err == nil && a.Outcome == wire.ForwardWait:
				m.Admitted = true
				r.awaitLimits(ctx, m, time.Duration(a.DelayMs)*time.Millisecond)
				end = time.Now().Add(holdMax)
				if ctx.Err() == nil {
					continue
				}
			case err == nil && a.Outcome == wire.ForwardLate:
				view.greet(ctx, w.name)
			case err != nil && ctx.Err() != nil:
				return nil, err
			case err != nil:
				view.doubt(w.name)
				if !notSent(err) && q.Changes() {
					return nil, ashlar.E("forward", ashlar.OutcomeUnknown, w.name, err)
				}
			}
		}
		t := time.NewTimer(lookAgain)
		select {
		case <-next:
		case <-t.C:
		case <-ctx.Done():
		}
		t.Stop()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if time.Now().After(end) {
			return nil, ashlar.E("forward", ashlar.Busy, r.i.name(), errors.New("timed out forwarding the SCSI command: no gateway accepted it as the owner of the image"))
		}
	}
}

// awaitLimits delays a throttled command. It shortens the delay as iscsi.Access.Backlog describes.
func (r *route) awaitLimits(ctx context.Context, m *wire.Forward, left time.Duration) {
	for left > iscsi.RecheckInterval {
		due := time.Now().Add(left)
		if clock.Sleep(ctx, clock.Real, iscsi.RecheckInterval); ctx.Err() != nil || r.i.own.Load() != nil {
			return
		}
		backlog, ok := r.askBacklog(ctx, m)
		if left = time.Until(due); ok {
			left = min(left, backlog)
		}
	}
	clock.Sleep(ctx, clock.Real, left)
}

// askBacklog asks the owner how long a new command like m would wait.
func (r *route) askBacklog(ctx context.Context, m *wire.Forward) (time.Duration, bool) {
	view := r.i.s.view
	w, ok := view.way(r.i.uuid, 0)
	if !ok {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, iscsi.RecheckInterval)
	defer cancel()
	var a wire.Forwarded
	if err := view.conf.Cluster.Ask(ctx, w.addr, &wire.Forward{
		From: m.From, Incarnation: m.Incarnation, To: w.incarnation, Token: w.token, ID: forwards.Add(1),
		Unit: m.Unit, Action: uint8(scsi.Backlog), Target: m.Target, Initiator: m.Initiator, LUN: m.LUN,
	}, &a); err != nil {
		return 0, false
	}
	return time.Duration(a.DelayMs) * time.Millisecond, a.Outcome == wire.ForwardWait
}

func (r *route) Reaches() bool {
	since := r.i.unreachableSince.Load()
	return since == 0 || r.i.own.Load() != nil || r.i.s.conf.Clock.Now().Sub(clock.Time(since)) < cmp.Or(r.i.s.conf.hold, holdMax)
}

// reach notes whether somebody can be reached who has the image.
func (i *image) reach(yes bool) {
	if yes {
		i.unreachableSince.Store(0)
	} else {
		i.unreachableSince.CompareAndSwap(0, int64(i.s.conf.Clock.Now()))
	}
}

// notSent tells whether a command certainly was not executed.
func notSent(err error) bool {
	return errors.Is(err, rpc.ErrNotSent) || ashlar.KindOf(err) == ashlar.NotReady
}

// send sends a command to a gateway and waits until it has ended there, even if ctx ends first. It does not wait for a
// gateway whose ownership has ended.
func (v *clusterView) send(ctx context.Context, w *way, m *wire.Forward, a *wire.Forwarded) error {
	stop := context.AfterFunc(ctx, func() {
		wctx, cancel := context.WithTimeout(w.ownership, withdrawMax)
		defer cancel()
		_ = v.conf.Cluster.Ask(wctx, w.addr, &wire.Withdraw{From: m.From, Incarnation: m.Incarnation, ID: m.ID}, &wire.Empty{}) // it ends by itself, too
	})
	defer stop()
	return v.conf.Cluster.Ask(w.ownership, w.addr, m, a)
}

func (r *route) message(q *scsi.Request) *wire.Forward {
	m := &wire.Forward{
		From: r.i.s.conf.Name, Incarnation: r.i.s.view.incarnation, ID: forwards.Add(1), Unit: r.unit, Action: uint8(q.Action), Target: q.Target, DelegatedReads: r.i.read.Swap(0),
		Initiator: q.Nexus.Initiator, Port: q.Nexus.Port, Revision: q.Revision, Code: q.Code,
	}
	if c := q.Command; c != nil {
		n := min(len(c.Out), ashlar.IOMax)
		m.LUN, m.Tag, m.CDB, m.InMax = binary.BigEndian.Uint64(c.LUN[:]), c.Tag, c.CDB, c.InMax
		m.Data, m.More = c.Out[:n], c.Out[n:]
	}
	return m
}

func (r *route) answer(a *wire.Forwarded) *scsi.Answer {
	if a.Size != 0 {
		r.i.size.Store(a.Size)
	}
	return &scsi.Answer{
		Result: scsi.Result{Status: scsi.Status(a.Status), Sense: a.Sense, In: a.Data, Transfer: a.Transfer},
		Stale:  a.Outcome == wire.ForwardStale, State: a.State,
	}
}

// whole are the commands that can be sent in pieces, by their operation codes, and as
// what.
var whole = map[byte]byte{
	0x28: 0x88, 0xa8: 0x88, 0x88: 0x88, // READ
	0x2a: 0x8a, 0xaa: 0x8a, 0x8a: 0x8a, // WRITE
	0x2e: 0x8e, 0xae: 0x8e, 0x8e: 0x8e, // WRITE AND VERIFY
	0x2f: 0x8f, 0xaf: 0x8f, 0x8f: 0x8f, // VERIFY
	0x8b: 0x8b, // ORWRITE
}

// errHalfDone is the error of a write of which a part was done when the rest could not be.
// Nobody but the initiator does it again: others may have written there since (I-9).
var errHalfDone = ashlar.E("forward", ashlar.OutcomeUnknown, "", errors.New("the gateway that owns the image completed only part of the forwarded write; the initiator must retry it"))

// doInPieces sends a command with more data than a message has as several, each
// with an IOMax of it. ok is false if it is none that can be.
func (r *route) doInPieces(ctx context.Context, q *scsi.Request) (a *scsi.Answer, err error, ok bool) {
	c, be := q.Command, binary.BigEndian
	op := whole[c.CDB[0]]
	if op == 0 {
		return nil, nil, false
	}
	var lba, blocks uint64
	switch len(c.CDB) {
	case 0, 1, 2, 3, 4, 5, 6, 7, 8, 9:
		return nil, nil, false
	default:
		switch c.CDB[0] >> 5 {
		case 1:
			lba, blocks = uint64(be.Uint32(c.CDB[2:])), uint64(be.Uint16(c.CDB[7:]))
		case 5:
			lba, blocks = uint64(be.Uint32(c.CDB[2:])), uint64(be.Uint32(c.CDB[6:]))
		default:
			lba, blocks = be.Uint64(c.CDB[2:]), uint64(be.Uint32(c.CDB[10:]))
		}
	}
	a = &scsi.Answer{Result: scsi.Result{Transfer: blocks * uint64(r.block)}}
	out, inLeft, known, begun := c.Out, c.InMax, q.Revision, false
	for step := uint64(ashlar.IOMax) / uint64(r.block); blocks > 0 && (len(out) > 0 || inLeft > 0); {
		n := min(step, blocks)
		size := uint32(n) * r.block
		p := scsi.Command{
			LUN: c.LUN, Tag: c.Tag, CDB: make([]byte, 16), Out: out[:min(len(out), int(size))], InMax: min(inLeft, size),
			Since: c.Since, Waiter: c.Waiter,
		}
		p.CDB[0], p.CDB[1] = op, c.CDB[1]
		be.PutUint64(p.CDB[2:], lba)
		be.PutUint32(p.CDB[10:], uint32(n))
		piece := *q
		piece.Command, piece.Revision = &p, known
		b, err := r.do(ctx, &piece)
		switch {
		case !begun:
		case errors.Is(err, scsi.ErrMoved):
			return nil, errHalfDone, true
		case err == nil && b.Stale:
			s, err := scsi.DecodeState(b.State)
			if err != nil || s.Aborts(q.Nexus, known) {
				return nil, errHalfDone, true
			}
			known, a.State = s.Revision, b.State
			continue
		}
		if err != nil || b.Stale || b.Status != scsi.Good {
			return b, err, true
		}
		if len(b.State) > 0 {
			a.State = b.State
		}
		a.In = append(a.In, b.In...)
		out, inLeft = out[len(p.Out):], inLeft-p.InMax
		lba, blocks = lba+n, blocks-n
		begun = q.Changes()
	}
	return a, nil, true
}
