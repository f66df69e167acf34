package repair

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The model explores every history of one block on two or three replicas. Replica 0 is the primary.
// All versions of the block have the same CRC-32C.

const (
	versions = 3
	// Further values of a record or of the bytes.
	mixed   = versions     // parts of two versions
	gone    = versions + 1 // with the file
	garbage = versions + 2 // plus the number of the replica
)

var contents = func() (out [garbage + 3][]byte) {
	for i := range out {
		if out[i] = bytes.Repeat([]byte{byte(i + 1)}, block); i < versions {
			binary.LittleEndian.PutUint32(out[i][block-4:], checksum.Of(out[i][:block-4]))
		}
	}
	out[gone] = nil
	return out
}()

type modelReplica struct {
	record, bytes, synced uint8
	left                  uint8 // the last epoch in which it was in sync; 0 while it is
	suspect               bool
}

type model struct {
	replicas       [3]modelReplica
	n              int
	latest, synced uint8 // versions
	epoch, changed uint8
	faults         int
}

// afterPowerLoss returns what a power loss may leave of a replica. Marks outlive their sync.
func afterPowerLoss(r modelReplica, latest uint8) (out []modelReplica) {
	r.suspect = true
	out = append(out, r)
	for record := r.synced; record <= latest && r.synced < latest && r.record == latest && r.bytes == latest; record++ {
		for b := r.synced; b <= mixed; b++ {
			if x := r; b <= latest || b == mixed {
				x.record, x.bytes = record, b
				out = append(out, x)
			}
		}
	}
	return out
}

func (m model) next() (out []model) {
	add := func(f func(*model)) {
		x := m
		f(&x)
		out = append(out, x)
	}
	inSync := func(x *model, f func(*modelReplica)) {
		for i := range x.n {
			if x.replicas[i].left == 0 {
				f(&x.replicas[i])
			}
		}
	}
	for i := 0; i < m.n && m.faults < 3; i++ {
		if m.replicas[i].bytes != gone {
			add(func(x *model) { x.replicas[i].bytes, x.faults = garbage+uint8(i), x.faults+1 })
			add(func(x *model) { x.replicas[i].record, x.faults = garbage, x.faults+1 })
			add(func(x *model) { x.replicas[i].record, x.replicas[i].bytes, x.faults = gone, gone, x.faults+1 })
		}
	}
	if m.replicas[0].suspect { // no client is served before the repair
		return out
	}
	if m.latest < versions-1 {
		add(func(x *model) {
			x.latest, x.changed = x.latest+1, x.epoch
			inSync(x, func(r *modelReplica) { r.record, r.bytes = x.latest, x.latest })
		})
	}
	add(func(x *model) { x.changed = x.epoch }) // another block of the chunk is written
	add(func(x *model) { inSync(x, func(r *modelReplica) { r.synced, x.synced = x.latest, x.latest }) })
	everywhere := []model{m}
	for i, r := range m.replicas[:m.n] {
		if r.left != 0 {
			continue
		}
		r.left = m.epoch
		var more []model
		for _, after := range afterPowerLoss(r, m.latest) {
			for _, x := range everywhere {
				x.replicas[i] = after
				more = append(more, x)
			}
		}
		everywhere = more
		for _, after := range append(afterPowerLoss(r, m.latest), r) {
			if i > 0 {
				add(func(x *model) { x.replicas[i], x.epoch = after, x.epoch+1 })
			}
		}
	}
	return append(out, everywhere...)
}

func (r modelReplica) block() wire.Block {
	b := wire.Block{State: chunkstore.Lost, Data: contents[r.bytes]}
	switch {
	case r.record == garbage:
		b.Flags = wire.BlockBadRecord
	case r.record == gone:
	case r.record == r.bytes:
		b.State = chunkstore.Data
	default:
		b.Flags, b.Fingerprint = wire.BlockKnown, chunkstore.FingerprintOf(contents[r.record])
	}
	if r.suspect {
		if b.Flags |= wire.BlockSuspect; b.State == chunkstore.Lost {
			b.Flags |= wire.BlockTorn
		}
	}
	return b
}

// check repairs the primary while the replicas in a bit mask are reachable, and returns a broken promise.
// If failover is set, replica 1 may make that repair instead.
func (m model) check(reachable int, failover bool, weaken func(*Evidence)) string {
	own := m.replicas[0]
	if failover && (reachable&2 == 0 || !own.suspect) {
		return ""
	}
	e := &Evidence{Own: own.block(), Primary: true, Ordered: true, Final: true, Complete: reachable == 1<<m.n-1}
	oldest := m.latest
	if e.Own.Since = ashlar.Epoch(m.changed); own.suspect {
		e.Own.Since, oldest = ashlar.Epoch(m.epoch), m.synced
	}
	var identified, present, anywhere bool // the latest version
	for i, r := range m.replicas[:m.n] {
		anywhere = anywhere || r.bytes == own.record && r.bytes < versions
		if reachable>>i&1 == 0 {
			continue
		}
		present = present || r.bytes == m.latest
		identified = identified || r.record == m.latest && (i == 0 || r.left == 0 || !own.suspect && !r.suspect && r.left >= m.changed)
		if i > 0 {
			e.Copies = append(e.Copies, Copy{Block: r.block(), InSync: r.left == 0, LastInSync: ashlar.Epoch(cmp.Or(r.left, m.epoch))})
		}
	}
	if failover && !failOver(e) {
		return ""
	}
	weaken(e)
	c := Choose(e)
	got := uint8(slices.IndexFunc(contents[:], func(p []byte) bool { return bytes.Equal(p, c.Data) }))
	differs := func(o Copy) bool { return hasBytes(&o.Block) && !bytes.Equal(o.Data, c.Data) }
	fromCopy := c.Verdict == Ambiguous && own.record == gone && c.Source >= 0
	switch {
	case fromCopy && !failover && e.Copies[c.Source].Is(wire.BlockBadRecord) && slices.ContainsFunc(e.Copies, differs):
		return "a copy without a record replaces different bytes"
	case c.Verdict == Unresolved && identified && present:
		return "an intact copy is not used"
	case c.Verdict == Unresolved && m.faults == 0 && reachable == 1<<m.n-1:
		return "a power cut needs an administrator"
	case c.Verdict == Ambiguous && (anywhere || !own.suspect):
		return "damage is accepted although that can be avoided"
	case c.Verdict != Unresolved && c.Verdict != Ambiguous && (got < oldest || got > m.latest) && (got != mixed || oldest == m.latest):
		return "wrong bytes are returned"
	}
	return ""
}

// failOver reports whether a torn block is unresolved while only the first copy is reachable. That replica
// then receives the block, keeps its own bytes, and becomes the primary.
func failOver(e *Evidence) bool {
	before := *e
	before.Copies, before.Complete = e.Copies[:1], false
	if Choose(&before).Verdict != Unresolved {
		return false
	}
	torn := e.Own
	torn.Flags = torn.Flags&^wire.BlockSuspect | wire.BlockRecorded
	e.Own.Flags, e.Own.Data = torn.Flags&^(wire.BlockTorn|wire.BlockBadRecord), e.Copies[0].Data
	e.Copies[0] = Copy{Block: torn, InSync: true, LastInSync: torn.Since + 1}
	return true
}

// damagedStates returns the reachable states in which the primary's block is damaged.
func damagedStates(replicas int) (out []model) {
	first := model{n: replicas, epoch: 1, changed: 1}
	seen := map[model]bool{first: true}
	for queue := []model{first}; len(queue) > 0; queue = queue[1:] {
		if r := queue[0].replicas[0]; r.record != r.bytes || r.record >= versions {
			out = append(out, queue[0])
		}
		for _, m := range queue[0].next() {
			if !seen[m] {
				seen[m], queue = true, append(queue, m)
			}
		}
	}
	return out
}

func firstViolation(states []model, weaken func(*Evidence)) string {
	for _, m := range states {
		for reachable := 1; reachable < 1<<m.n; reachable += 2 {
			for _, failover := range []bool{false, true} {
				if fault := m.check(reachable, failover, weaken); fault != "" {
					return fmt.Sprintf("%s: %+v, reachable %03b, failover %v", fault, m, reachable, failover)
				}
			}
		}
	}
	return ""
}

// I-15, I-16
func TestChooseKeepsThePromisesInEveryHistory(t *testing.T) {
	for _, replicas := range []int{2, 3} {
		states := damagedStates(replicas)
		t.Logf("%d replicas: %d states", replicas, len(states))
		if fault := firstViolation(states, func(*Evidence) {}); fault != "" {
			t.Error(fault)
		}
	}
}

func TestTheModelNeedsEachKindOfEvidence(t *testing.T) {
	eachCopy := func(f func(*Copy)) func(*Evidence) {
		return func(e *Evidence) {
			for i := range e.Copies {
				f(&e.Copies[i])
			}
		}
	}
	states := damagedStates(2)
	for name, weaken := range map[string]func(*Evidence){
		"hash":          func(e *Evidence) { e.Own.Hash = 0 },
		"fingerprint":   func(e *Evidence) { e.Own.Flags &^= wire.BlockKnown },
		"absent disks":  func(e *Evidence) { e.Complete = true },
		"marked extent": func(e *Evidence) { e.Own.Flags |= wire.BlockTorn },
		"epoch":         eachCopy(func(c *Copy) { c.LastInSync = math.MaxUint64 }),
		"torn copy":     eachCopy(func(c *Copy) { c.Flags &^= wire.BlockTorn }),
		"missed sync":   eachCopy(func(c *Copy) { c.MissedNoSync = true }),
	} {
		if firstViolation(states, weaken) == "" {
			t.Errorf("no promise is broken without the %s", name)
		}
	}
}

// Releases before 0.12.0 stored no hash. I-15, I-16
func TestACRCAloneSelectsNoOtherVersionOrFile(t *testing.T) {
	right, other := Copy{Block: wire.Block{State: chunkstore.Data, Data: contents[1]}}, Copy{Block: wire.Block{State: chunkstore.Data, Data: contents[0]}}
	own := wire.Block{State: chunkstore.Lost, Flags: wire.BlockKnown, Data: slices.Concat(zeros[:512], right.Data[512:])}
	own.Sum = checksum.Of(right.Data)
	kept := wire.Block{State: chunkstore.Lost, Flags: wire.BlockRecorded, Data: other.Data} // by a resynchronized replica
	for _, pair := range [][2]wire.Block{{own, kept}, {kept, own}} {
		if c := Choose(&Evidence{Own: pair[0], Copies: []Copy{{Block: pair[1], InSync: true}}}); c.Verdict != Unresolved {
			t.Error("the outdated bytes under an unresolved block are chosen")
		}
	}
	for _, place := range []Place{SameLayer, MergedLayer, OtherLayer} {
		right.Place, other.Place = MergedLayer, place
		if c := Choose(&Evidence{Own: own, Primary: true, Copies: []Copy{other}}); c.Verdict != Unresolved {
			t.Errorf("place %d: another block with the same CRC-32C is chosen", place)
		}
		if c := Choose(&Evidence{Own: own, Primary: true, Copies: []Copy{other, right}}); !bytes.Equal(c.Data, right.Data) {
			t.Errorf("place %d: the intact copy is not chosen", place)
		}
	}
}

// I-15, I-16
func TestZerosOnTwoReplicasProveNoTornWrite(t *testing.T) {
	b := wire.Block{State: chunkstore.Lost, Flags: wire.BlockKnown | wire.BlockTorn, Fingerprint: chunkstore.FingerprintOf(contents[0]), Since: 1, Data: zeros[:]}
	for complete, want := range map[bool]Verdict{false: Unresolved, true: Ambiguous} {
		e := &Evidence{Own: b, Copies: []Copy{{Block: b, LastInSync: 1}}, Primary: true, Final: true, Complete: complete}
		if got := Choose(e).Verdict; got != want {
			t.Errorf("with Complete %v, the verdict is %d, want %d", complete, got, want)
		}
	}
}

// I-8, I-16
func TestATornCopyWithoutARecordReplacesOnlyZeros(t *testing.T) {
	data := [][]byte{zeros[:], contents[0], contents[1]}
	for pair := range 9 {
		for _, layered := range []bool{false, true} {
			b, c := pair/3, pair%3
			e := &Evidence{Own: wire.Block{State: chunkstore.Lost, Flags: wire.BlockTorn, Since: 1}, Primary: true, Final: true, Complete: true, Layered: layered}
			for _, i := range []int{b, c} {
				e.Copies = append(e.Copies, Copy{Block: wire.Block{State: chunkstore.Lost, Flags: wire.BlockTorn | wire.BlockBadRecord, Data: data[i]}, LastInSync: 1})
			}
			verdict, want := Ambiguous, data[max(b, c)]
			if b != c && min(b, c) > 0 {
				verdict, want = Unresolved, nil
			} else if layered && isZeros(want) {
				want = nil
			}
			if got := Choose(e); got.Verdict != verdict || !bytes.Equal(got.Data, want) {
				t.Errorf("contents %d and %d, layered %v: verdict %d from copy %d", b, c, layered, got.Verdict, got.Source)
			}
		}
	}
}
