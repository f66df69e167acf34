package history

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Verdict is whether a part of a history can be true.
type Verdict string

// The verdicts.
const (
	True      Verdict = "true"
	Untrue    Verdict = "untrue"
	Undecided Verdict = "undecided" // in time
)

// ErrUndecided says that a part of a history took too long to check. It is
// neither right nor wrong.
var ErrUndecided = errors.New("undecided in time")

// Part is a part of a history that is true or not by itself: a block, a lock, an object, or a
// tree of names.
type Part struct {
	Key     string
	Ops     []Op
	Verdict Verdict

	model porcupine.Model
	info  porcupine.LinearizationInfo
}

// Check tells whether a history can be true: nil if it is linearizable. The
// time is for each key. What is wrong is written below dir, if that is not "",
// as text, as a history, and as a page that shows it.
func Check(ops []Op, timeout time.Duration, dir string) error {
	parts, err := Divide(ops)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range parts {
		p.Decide(timeout)
		errs = append(errs, p.err(dir))
	}
	return errors.Join(errs...)
}

// Divide divides a history by key and kind of object, in the order of the
// keys. A loss of power is part of the history of every block whose key begins
// with its own. Syncs count only if power was lost.
func Divide(ops []Op) ([]*Part, error) {
	ops = boundFenced(ops)
	var dark []Op
	byKey := map[string]*Part{}
	for _, o := range ops {
		if o.Kind == PowerLoss {
			dark = append(dark, o)
		}
	}
	for _, o := range boundNames(ops) {
		switch {
		case o.Unknown() && !o.Kind.Changes():
			continue // without an answer it says nothing
		case o.Kind == PowerLoss, o.Kind == BlockSync && dark == nil:
			continue
		}
		k := "names " + o.Key
		switch {
		case o.Kind.block():
			k = "block " + o.Key
		case o.Kind == Hold:
			k = "lock " + o.Key
		case o.Kind.OfObject():
			k = "object " + o.Key
		}
		if byKey[k] == nil {
			byKey[k] = &Part{Key: o.Key}
		}
		byKey[k].Ops = append(byKey[k].Ops, o)
	}
	parts := make([]*Part, 0, len(byKey))
	for _, k := range slices.Sorted(maps.Keys(byKey)) {
		p := byKey[k]
		spares := func(loss Op) bool { return !strings.HasPrefix(p.Key, loss.Key) }
		if err := p.choose(slices.DeleteFunc(slices.Clone(dark), spares)); err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// choose gives a part its model.
func (p *Part) choose(dark []Op) error {
	switch {
	case p.Ops[0].Kind == Hold:
		p.model = lockModel
		return nil
	case p.Ops[0].Kind.OfObject():
		p.model = objectModel
		return nil
	case !p.Ops[0].Kind.block():
		n, err := newNumbers(p.Ops)
		if err != nil {
			return err
		}
		p.model = namesModel(n, slices.ContainsFunc(p.Ops, func(o Op) bool { return o.Kind == ClientLoss }))
		return nil
	case len(dark) == 0:
		p.model = blockModel
	default:
		p.model = powerBlockModel(p.Ops)
	}
	p.Ops = append(lastTries(boundWrites(p.Ops)), dark...)
	return nil
}

// Decide looks for an order in which the part is true, for so long.
func (p *Part) Decide(timeout time.Duration) {
	events := make([]porcupine.Operation, len(p.Ops))
	for i := range p.Ops {
		o := &p.Ops[i]
		// porcupine wants one operation of a client at a time; one that is
		// never answered gets a client of its own.
		events[i] = porcupine.Operation{ClientId: i, Input: o, Output: o, Call: o.Call, Return: o.Return}
	}
	result, info := porcupine.CheckOperationsVerbose(p.model, events, timeout)
	p.info = info
	switch result {
	case porcupine.Ok:
		p.Verdict = True
	case porcupine.Illegal:
		p.Verdict = Untrue
	default:
		p.Verdict = Undecided
	}
}

// err is the verdict as an error, explained below dir if that is not "".
func (p *Part) err(dir string) error {
	switch p.Verdict {
	case True:
		return nil
	case Undecided:
		return fmt.Errorf("history of %s, %d operations: %w", p.Key, len(p.Ops), ErrUndecided)
	}
	err := fmt.Errorf("history of %s, %d operations, is not linearizable", p.Key, len(p.Ops))
	if dir == "" {
		return err
	}
	where, werr := p.Explain(dir)
	return errors.Join(fmt.Errorf("%w: see %s", err, where), werr)
}

// boundFenced gives changes without an answer the time at which their process was
// fenced. What it began later never takes effect, and is left out; so are the fences.
func boundFenced(ops []Op) []Op {
	at := map[int]int64{}
	for i := range ops {
		if o := &ops[i]; o.Kind == Fence {
			if t, ok := at[o.Process]; !ok || o.Return < t {
				at[o.Process] = o.Return
			}
		}
	}
	if len(at) == 0 {
		return ops
	}
	out := make([]Op, 0, len(ops))
	for _, o := range ops {
		t, ok := at[o.Process]
		switch {
		case o.Kind == Fence:
			continue
		case ok && o.Unknown() && o.Kind.Changes():
			if o.Call > t {
				continue
			}
			o.Return, o.GaveUp = t, cmp.Or(o.GaveUp, t)
		}
		out = append(out, o)
	}
	return out
}

// bound gives changes that were given up the time until which they may take
// effect: the end of the first of the changes that follow it, which was called
// later by the same process and answered. The model lets them take none.
func bound(ops []Op, follows func(given, later *Op) bool) []Op {
	out := slices.Clone(ops)
	for i := range out {
		w := &out[i]
		if !w.Kind.Changes() || w.GaveUp == 0 {
			continue
		}
		for j := range ops {
			l := &ops[j]
			if l.Kind.Changes() && !l.Unknown() && l.GaveUp == 0 && l.Process == w.Process && l.Call >= w.GaveUp && follows(w, l) {
				w.Return = min(w.Return, l.Return)
			}
		}
	}
	return out
}

// boundWrites is bound for the writes of one block.
func boundWrites(ops []Op) []Op {
	return bound(ops, func(_, _ *Op) bool { return true })
}

// lastTries leaves out the reads of one block that may have seen an earlier try of a write that was
// sent again. What is left is true if that write took effect once, with its last try.
func lastTries(ops []Op) []Op {
	again := map[uint64]Op{}
	for _, o := range ops {
		if o.Again {
			again[o.Value] = o
		}
	}
	return slices.DeleteFunc(ops, func(o Op) bool {
		w, ok := again[o.Value]
		return ok && o.Kind == BlockRead && o.Call <= w.Return && o.Return >= w.Call
	})
}

// boundNames is bound for changes of names, in whatever tree: a session's later
// request tells that it does not wait for the earlier one any more.
func boundNames(ops []Op) []Op {
	ofNames := func(o *Op) bool { return !o.Kind.block() && !o.Kind.OfObject() }
	return bound(ops, func(given, later *Op) bool { return ofNames(given) && ofNames(later) })
}
