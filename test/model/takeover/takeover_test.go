package takeover

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

var (
	faultsOfTwo   = flag.Int("faults2", 1, "the number of faults with two replicas")
	faultsOfThree = flag.Int("faults3", 1, "the number of faults with three replicas")
)

// sequences has each kind of operation before and after a write that it waits for, and beside one that it does not.
var sequences = []string{
	"first", "truncate", "freeze", "merge", "delete",
	"first second", "both first", "both truncate", "both freeze", "both merge", "both delete", "truncate both", "freeze both", "merge both", "merge create",
	"first second both", "both first second", "both truncate first", "first freeze first", "first freeze merge", "first delete create",
}

// explorer visits the states after one sequence of operations.
type explorer struct {
	ops    []*protocol.Op
	faults int
	// visited has the fewest faults after which each state was reached.
	visited   map[uint64]uint8
	outcomes  map[string][][]protocol.Outcome
	takeovers int
}

// state is the disks between two takeovers.
type state struct {
	promises
	disks []disk
	// served is the content with which a takeover has finished, if one has.
	served    string
	faults    int
	lostPower bool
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

// isNew reports whether a state has not been visited with as few faults. Nothing is unsynced for the last fault's takeover.
func (x *explorer) isNew(s state, stage uint64) bool {
	key := xxh3.Hash(coding.AppendUints([]byte(s.served), stage, uint64(s.acknowledged), uint64(s.synced), coding.Flag(s.lostPower)))
	for _, d := range s.disks {
		images := d.images
		if s.faults == x.faults {
			images = images[len(images)-1:]
		}
		b := coding.AppendUints(make([]byte, 0, 128), d.damaged, uint64(d.left))
		for _, m := range images {
			b = coding.AppendFixed(b, m.hash)
		}
		key += xxh3.Hash(b)
	}
	if faults, ok := x.visited[key]; ok && int(faults) <= s.faults {
		return false
	}
	x.visited[key] = uint8(s.faults)
	return true
}

const powerLoss = "a power loss"

// fail applies each fault to a state.
func (x *explorer) fail(s state) (err error) {
	if s.faults == x.faults || !x.isNew(s, 0) {
		return nil
	}
	try := func(event string, i int, change func(*disk)) {
		next := s
		next.disks, next.faults, next.lostPower = slices.Clone(s.disks), s.faults+1, s.lostPower || event == powerLoss
		change(&next.disks[i])
		if next.path = (&path{s.path, event, i, next.disks}); err == nil {
			err = x.takeOver(next)
		}
	}
	try("a kill of all nodes", 0, func(*disk) {})
	for i, d := range s.disks {
		if d.left == 0 && len(inSync(s.disks)) > 1 {
			try("a replica leaves", i, func(d *disk) { d.left = len(inSync(s.disks)) })
		}
		for kept := range d.images {
			try(powerLoss, i, func(d *disk) { d.images = []*image{d.images[kept].unclean()} })
		}
		for _, op := range x.ops {
			if has := func(e extent.Extent) bool { return e.Version == op.Version }; !op.ChangesLayers() && d.damaged == 0 && slices.ContainsFunc(d.now().layers[op.Changes[0].Layer].extents, has) {
				try("damage", i, func(d *disk) { d.damaged = op.Version.Op })
			}
		}
	}
	return err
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
func (x *explorer) takeOver(s state) (err error) {
	if !x.isNew(s, 1) {
		return nil
	}
	// Only a power loss or damage makes a primary ask the replicas that have left.
	asked := len(inSync(s.disks)) < len(s.disks) && slices.ContainsFunc(s.disks, func(d disk) bool { return d.left == 0 && d.now().state.Unclean(life) || d.damaged != 0 })
	for _, primary := range inSync(s.disks) {
		if err == nil {
			err = x.run(s, primary, false)
		}
		if err == nil && asked {
			err = x.run(s, primary, true)
		}
	}
	return err
}

// run checks a takeover, and continues from each point at which a fault can interrupt it.
func (x *explorer) run(s state, primary int, unreachable bool) error {
	x.takeovers++
	g := start(slices.Clone(s.disks), primary, term.Epoch+1, uint64(s.faults), unreachable)
	if err := errors.Join(g.err, x.check(s, g.disks)); err != nil {
		return fmt.Errorf("%w\nacknowledged %b, synced %b\n%v", err, s.acknowledged, s.synced, &path{s.path, "a takeover", primary, g.disks})
	}
	if s.faults == x.faults {
		return nil
	}
	s.path = &path{s.path, "an interrupted takeover", primary, nil}
	// The other replicas start when the primary is durable, and then proceed independently.
	var advance func(s state, rest []int, finished bool) error
	advance = func(s state, rest []int, finished bool) error {
		if len(rest) == 0 {
			if finished {
				s.served = string(g.disks[primary].now().appendContent(nil))
			}
			return x.fail(s)
		}
		i := rest[0]
		steps := slices.Concat([][]*image{s.disks[i].images}, g.disks[i].steps)
		for n, images := range steps {
			next, last, others := s, n == len(steps)-1, rest[1:]
			next.disks = slices.Clone(s.disks)
			if next.disks[i].images = images; i == primary && !last {
				others = nil
			}
			if err := advance(next, others, finished && last); err != nil {
				return err
			}
		}
		return nil
	}
	return advance(s, append([]int{primary}, slices.DeleteFunc(inSync(s.disks), func(i int) bool { return i == primary })...), true)
}

// check checks the disks after a takeover.
func (x *explorer) check(s state, disks []disk) error {
	first := disks[inSync(disks)[0]].now()
	content := string(first.appendContent(nil))
	stored := first.state
	for _, i := range inSync(disks) {
		m := disks[i].now()
		if string(m.appendContent(nil)) != content || m.outcomes != first.outcomes || m.state.Loss != stored.Loss || m.state.Mark() != stored.Mark() || len(disks[i].images) > 1 {
			return errors.New("the replicas differ, or are not durable")
		}
		for _, l := range m.layers {
			if slices.ContainsFunc(l.extents, func(e extent.Extent) bool {
				return e.Kind == extent.Missing && !slices.ContainsFunc(disks, func(d disk) bool { return d.damaged == e.Version.Op && d.damaged != 0 })
			}) {
				return errors.New("a block is missing without damage")
			}
		}
	}
	if s.served != "" && s.served != content {
		return errors.New("the content differs from what was served")
	}
	required := s.acknowledged
	if stored.Loss != 0 {
		if required = s.synced; !s.lostPower {
			return errors.New("a loss is reported without a power loss")
		}
	}
	if !slices.ContainsFunc(x.outcomes[content], func(effects []protocol.Outcome) bool { return x.explains(effects, first, required) }) {
		return errors.New("no subset of the operations explains the content, the receipts and the promises")
	}
	return nil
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
		content := string(m.appendContent(nil))
		x.outcomes[content] = append(x.outcomes[content], effects)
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

func TestEveryTakeoverKeepsItsPromises(t *testing.T) {
	for replicas, faults := range map[int]int{2: *faultsOfTwo, 3: *faultsOfThree} {
		for _, names := range sequences {
			t.Run(fmt.Sprint(replicas, " replicas/", names), func(t *testing.T) {
				t.Parallel()
				x := &explorer{ops: operations(names), faults: faults, visited: map[uint64]uint8{}, outcomes: map[string][][]protocol.Outcome{}}
				x.addOutcomes(initial(), nil)
				for p, disks := range startStates(x.ops, replicas) {
					if err := x.fail(state{promises: p, disks: disks, path: &path{event: names, disks: disks}}); err != nil {
						t.Fatal(err)
					}
				}
				t.Logf("%s: %d takeovers", t.Name(), x.takeovers)
			})
		}
	}
}
