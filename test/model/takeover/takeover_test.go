package takeover

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

var faults = flag.Int("faults", 1, "the number of faults after the main sequences of operations")

// sequences lists the main sequences. They have each kind of operation before and after a conflicting write, and beside an independent write.
var sequences = []string{
	"first", "truncate", "freeze", "merge", "delete",
	"first second", "both first", "both truncate", "both freeze", "both merge", "both delete", "truncate both", "freeze both", "merge both", "merge create",
	"first second both", "both first second", "both truncate first", "first freeze first", "first freeze merge", "first delete create",
}

// explorer visits the states after one sequence of operations.
type explorer struct {
	t       *testing.T
	ops     []*protocol.Op
	initial *image
	faults  int
	// contents has what the operations can leave.
	contents map[string]*content
	// futures has what can follow each visited state.
	futures   map[uint64]future
	takeovers int
}

// content is the layers and versions after some operations.
type content struct {
	number int16
	// causes has the effects of the operations that lead here.
	causes [][]protocol.Outcome
}

// state is the disks between two takeovers.
type state struct {
	promises
	disks []disk
	// served is the content with which a takeover has finished, or 0.
	served int16
	faults int
	// path says how it was reached.
	path *path
}

type path struct {
	previous *path
	event    string
	disk     int
	disks    []disk
}

func (p *path) String() (text string) {
	if p == nil {
		return ""
	}
	text = fmt.Sprintf("%v%s, disk %d\n", p.previous, p.event, p.disk+1)
	for _, d := range p.disks {
		text += fmt.Sprintf("    %v; %d unsynced, left %d, damaged %d\n", d.now(), len(d.images)-1, d.left, d.damaged)
	}
	return text
}

// fail applies each fault to a state.
func (x *explorer) fail(s state) future {
	return x.remember(s, noPrimary, func() (f future) {
		try := func(event string, i int, change func(*disk)) {
			next := s
			next.disks, next.faults = slices.Clone(s.disks), s.faults+1
			change(&next.disks[i])
			next.path = &path{s.path, event, i, next.disks}
			f.add(x.takeOver(next))
		}
		try("a kill of all nodes", 0, func(*disk) {})
		// The last fault has no effect if it damages blocks that no takeover reads.
		matters := func(op uint64) bool { return s.faults+1 < x.faults || f.fetched>>op&1 != 0 }
		for i, d := range s.disks {
			if d.left == 0 && len(inSync(s.disks)) > 1 {
				try("a replica leaves", i, func(d *disk) { d.left = len(inSync(s.disks)) })
			}
			for kept := range d.images {
				try("a power loss", i, func(d *disk) { d.images = []*image{d.images[kept].unclean()} })
			}
			for _, op := range x.ops {
				if has := func(e extent.Extent) bool { return e.Version == op.Version }; !op.ChangesLayers() && d.damaged == 0 && matters(op.Version.Op) && slices.ContainsFunc(d.now().layers[op.Changes[0].Layer].extents, has) {
					try("damage", i, func(d *disk) { d.damaged = op.Version.Op })
				}
			}
		}
		return f
	})
}

func inSync(disks []disk) (indexes []int) {
	for i, d := range disks {
		if d.left == 0 {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// takeOver lets each in-sync replica take over.
func (x *explorer) takeOver(s state) (f future) {
	for primary, d := range s.disks {
		if d.left != 0 {
			continue
		}
		f.add(x.remember(s, primary, func() future {
			if len(inSync(s.disks)) == len(s.disks) || !s.asksFormer(primary) {
				return x.run(s, primary, unasked)
			}
			f := x.run(s, primary, answering)
			f.add(x.run(s, primary, unreachable))
			return f
		}))
	}
	return f
}

// run checks a takeover, and continues from each point at which a fault can interrupt it.
func (x *explorer) run(s state, primary int, former formerReplicas) future {
	x.takeovers++
	// Only a replica that has left can have a term that the others do not know.
	g := start(slices.Clone(s.disks), primary, term.Epoch+1, uint64(len(s.disks)-len(inSync(s.disks))), former)
	f, err := x.check(s, primary, g.disks)
	if err := errors.Join(g.err, err); err != nil {
		x.t.Fatalf("%v\nacknowledged %b, synced %b\n%v", err, s.acknowledged, s.synced, &path{s.path, "a takeover", primary, g.disks})
	}
	if s.faults == x.faults {
		return f
	}
	served := f.content
	s.path = &path{s.path, "an interrupted takeover", primary, nil}
	// The other replicas start when the primary is durable, and then proceed independently.
	var advance func(s state, rest []int, finished bool)
	advance = func(s state, rest []int, finished bool) {
		if len(rest) == 0 {
			if finished {
				s.served = served
			}
			f.add(x.fail(s))
			return
		}
		i := rest[0]
		steps := slices.Concat([][]*image{s.disks[i].images}, g.disks[i].steps)
		for n, images := range steps {
			next, last, others := s, n == len(steps)-1, rest[1:]
			next.disks = slices.Clone(s.disks)
			if next.disks[i].images = images; i == primary && !last {
				others = nil
			}
			advance(next, others, finished && last)
		}
	}
	advance(s, append([]int{primary}, slices.DeleteFunc(inSync(s.disks), func(i int) bool { return i == primary })...), true)
	return f
}

// check checks the disks after a takeover.
func (x *explorer) check(s state, primary int, disks []disk) (f future, err error) {
	first := disks[primary].now()
	stored := first.state
	for _, i := range inSync(disks) {
		m := disks[i].now()
		if m.content != first.content || m.outcomes != first.outcomes || m.state.Loss != stored.Loss || m.state.Mark() != stored.Mark() || len(disks[i].images) > 1 {
			return f, errors.New("the replicas differ, or are not durable")
		}
		for _, l := range m.layers {
			if slices.ContainsFunc(l.extents, func(e extent.Extent) bool {
				return e.Kind == extent.Missing && !slices.ContainsFunc(disks, func(d disk) bool { return d.damaged == e.Version.Op && d.damaged != 0 })
			}) {
				return f, errors.New("a block is missing without damage")
			}
		}
	}
	if stored.Loss != 0 && !s.disks[primary].now().state.Unclean(life) && !slices.ContainsFunc(s.disks, func(d disk) bool { return d.now().state.Loss != 0 }) {
		return f, errors.New("a loss is reported without a power loss")
	}
	content := x.contents[first.content]
	if content == nil {
		return f, errors.New("no subset of the operations explains the content")
	}
	f.content = content.number
	for _, d := range disks {
		f.fetched |= d.fetched
	}
	for acknowledged := range 1 << len(x.ops) {
		for synced := range len(x.ops) + 1 {
			p, required := promises{acknowledged, 1<<synced - 1}, acknowledged
			if stored.Loss != 0 {
				required = p.synced
			}
			if !slices.ContainsFunc(content.causes, func(effects []protocol.Outcome) bool { return x.explains(effects, first, required) }) {
				f.broken |= p.bit()
			}
		}
	}
	if !s.allows(f) {
		err = errors.New("the content differs from earlier reads, or contradicts the receipts or the promises")
	}
	return f, err
}

// explains reports whether the receipts and the required operations agree with some effects. Unknown stands for a part of a write.
func (x *explorer) explains(effects []protocol.Outcome, m *image, required int) bool {
	for i, op := range x.ops {
		outcome := effects[i]
		if !op.ChangesLayers() {
			outcome = m.outcomes[i]
		}
		if required>>i&1 != 0 && effects[i] != protocol.Applied || outcome != effects[i] && outcome != protocol.Unknown {
			return false
		}
	}
	return true
}

// addOutcomes lists the contents that the operations can leave, and the effects of each that lead there.
func (x *explorer) addOutcomes(m *image, effects []protocol.Outcome) {
	if len(effects) == len(x.ops) {
		if x.contents[m.content] == nil {
			x.contents[m.content] = &content{number: int16(len(x.contents) + 1)}
		}
		x.contents[m.content].causes = append(x.contents[m.content].causes, effects)
		return
	}
	op := x.ops[len(effects)]
	add := func(m *image, effect protocol.Outcome) { x.addOutcomes(m, append(slices.Clip(effects), effect)) }
	add(m, protocol.NotApplied)
	add(m.with(editOf(op, op.Changes)), protocol.Applied)
	for c := op.Changes[0]; !op.ChangesLayers() && c.Start < c.End; c.Start += extent.BlockSize {
		part := c
		part.End = c.Start + extent.BlockSize
		add(m.with(editOf(op, []protocol.Change{part})), protocol.Unknown)
	}
	if op.Layer.Family == op.Changes[0].Layer { // the layer is there, but none of its blocks could be taken
		add(m.with(editOf(op, []protocol.Change{{Kind: protocol.SetLayer, Span: op.Changes[0].Span, Record: op.Layer}})), protocol.Unknown)
	}
}

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

func explore(t *testing.T, replicas int, names string, faults int) {
	t.Helper()
	t.Run(fmt.Sprint(replicas, " replicas/", names), func(t *testing.T) {
		t.Parallel()
		x := &explorer{t: t, initial: initial(), ops: operations(names), faults: faults, futures: map[uint64]future{}, contents: map[string]*content{}}
		x.addOutcomes(x.initial, nil)
		for p, disks := range x.startStates(replicas) {
			x.fail(state{promises: p, disks: disks, path: &path{event: names, disks: disks}})
		}
		t.Logf("%s: %d takeovers", t.Name(), x.takeovers)
	})
}

// The other sequences get one fault less than the main ones with two replicas, and two less with three.
func TestEveryTakeoverKeepsItsPromises(t *testing.T) {
	for _, names := range allSequences(nil) {
		for replicas := 2; replicas <= 3; replicas++ {
			if slices.Contains(sequences, names) {
				explore(t, replicas, names, *faults)
			} else if *faults >= replicas {
				explore(t, replicas, names, *faults+1-replicas)
			}
		}
	}
}

func TestAReceiptIsNotConfirmedAfterAnInterruptedTakeoverHasDroppedItsWrite(t *testing.T) {
	explore(t, 3, "first", 3)
}

func TestAFormerReplicaDoesNotReviveAMerge(t *testing.T) {
	explore(t, 3, "merge create", 2)
}
