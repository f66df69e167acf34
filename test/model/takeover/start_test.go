package takeover

import (
	"iter"
	"math/bits"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// term is the one in which the operations run.
var term = extent.Version{Epoch: 1}

func version(op int) extent.Version { return extent.Version{Epoch: 1, Op: uint64(op)} }

// At first, layer 2 lies on layer 1, which has two blocks.
func initial() *image {
	return (&image{known: map[string]*image{}}).apply(replica.Edit{Changes: []protocol.Change{
		{Kind: protocol.SetLayer, Span: extent.Span{Layer: 1}, Record: protocol.Layer{Family: 1}},
		{Kind: protocol.SetLayer, Span: extent.Span{Layer: 2}, Record: protocol.Layer{Family: 1, Parent: 1}},
		{Kind: protocol.PutData, Span: extent.Span{Layer: 1, End: 2 * extent.BlockSize}},
	}})
}

// operations returns the operations with some names. They write the first, the second or both blocks of the top layer, or change layers.
// It returns nil if a primary would refuse one.
func operations(names string) (ops []*protocol.Op) {
	top, m := ashlar.LayerID(2), initial()
	for name := range strings.FieldsSeq(names) {
		op, record := new(protocol.Op), m.layers[top].record
		if name == "merge" && (!m.layers[1].record.Live() || !m.layers[2].record.Live()) || name != "merge" && name != "create" && !record.Live() {
			return nil
		}
		write := func(first, end uint64) {
			op.Changes = protocol.WriteChanges(extent.Span{Layer: top, Start: first * extent.BlockSize, End: end * extent.BlockSize}, nil, make([]byte, (end-first)*extent.BlockSize), nil)
			op.Layer, op.Receipt = record, protocol.Receipt{Session: 1, Seq: uint64(len(ops) + 1)}
		}
		switch cut := (protocol.Cut{Layer: top, Generation: record.Generation + 1}); name {
		case "first":
			write(0, 1)
		case "second":
			write(1, 2)
		case "both":
			write(0, 2)
		case "create":
			top = max(top+1, 4)
			record = protocol.Layer{Family: top}
			write(0, 1)
		case "truncate":
			cut.Zeros = []extent.Span{{Start: 100, End: extent.Endless}}
			op.Changes = cut.Changes(record)
		case "freeze":
			cut.Children, top = []ashlar.LayerID{top + 1}, top+1
			op.Changes = cut.Changes(record)
		case "merge":
			op.Changes = protocol.MergeChanges(1, 2, 1)
		case "delete":
			op.Changes = protocol.RecordChanges(top, record, protocol.Layer{}, term)
		default:
			panic(name)
		}
		op.Number(version(len(ops)+1), 0)
		ops, m = append(ops, op), m.with(editOf(op, op.Changes))
	}
	return ops
}

// allSequences returns the names of all sequences of up to operationsMax operations.
func allSequences(prefix []string) (all []string) {
	for name := range strings.FieldsSeq("first second both create truncate freeze merge delete") {
		names := append(slices.Clip(prefix), name)
		if text := strings.Join(names, " "); len(names) <= operationsMax && operations(text) != nil {
			all = append(append(all, text), allSequences(names)...)
		}
	}
	return all
}

func editOf(op *protocol.Op, changes []protocol.Change) replica.Edit {
	if op.Layer.Family == changes[0].Layer { // the write creates its layer
		changes = append(protocol.RecordChanges(changes[0].Layer, protocol.Layer{}, op.Layer, term), changes...)
	}
	return replica.Edit{Changes: changes}
}

// waitsFor reports whether an operation starts only after an earlier one has finished.
func waitsFor(op, earlier *protocol.Op) bool {
	var locks protocol.Locks
	locks.Add(&protocol.Lock{Spans: earlier.Spans()})
	return !locks.Add(&protocol.Lock{Spans: op.Spans()})
}

// promises is what the clients know. Bit i stands for operation i+1.
type promises struct{ acknowledged, synced int }

// bit returns a different bit for each value.
func (p promises) bit() uint32 { return 1 << (p.acknowledged*(operationsMax+1) + prefix(p.synced)) }

// startStates returns all states in which some operations can leave the disks, apart from their order.
func (x *explorer) startStates(replicas int) iter.Seq2[promises, []disk] {
	ops := x.ops
	return func(yield func(promises, []disk) bool) {
		writes := 0
		for i, op := range ops {
			if !op.ChangesLayers() {
				writes |= 1 << i
			}
		}
		for acknowledged := range 1 << len(ops) {
			for synced := 0; synced <= len(ops); synced++ {
				p := promises{acknowledged, 1<<synced - 1}
				if !possible(ops, p) {
					continue
				}
				variants := x.follow(p, replicas, nil)
				for choice := range multisets(len(variants), replicas) {
					disks, everywhere := make([]disk, replicas), -1
					for i, v := range choice {
						disks[i], everywhere = disk{images: variants[v].images}, everywhere&variants[v].received
					}
					// The same disks with more acknowledged writes have all the same futures, and stricter promises.
					if everywhere&^acknowledged&writes == 0 && !yield(p, disks) {
						return
					}
				}
			}
		}
	}
}

// possible reports whether all operations can have started. A layer operation is acknowledged only after a sync.
func possible(ops []*protocol.Op, p promises) bool {
	for i, op := range ops {
		if op.ChangesLayers() && p.acknowledged>>i&1 != p.synced>>i&1 {
			return false
		}
		for j, earlier := range ops[:i] {
			if waitsFor(op, earlier) && p.acknowledged>>j&1 == 0 {
				return false
			}
		}
	}
	return p.synced&^p.acknowledged == 0
}

// variant is a disk that has received some operations.
type variant struct {
	images   []*image
	received int
}

// follow returns each way in which one replica can have received the operations, after some that it has received in an order.
func (x *explorer) follow(p promises, replicas int, order []int) (variants []variant) {
	ops, received := x.ops, 0
	for _, i := range order {
		received |= 1 << i
	}
	if p.acknowledged&^received == 0 {
		for mark := prefix(p.synced); mark <= prefix(p.acknowledged); mark++ {
			variants = append(variants, variant{x.receive(p, replicas, order, mark), received})
		}
	}
	for i, op := range ops {
		ready := received>>i&1 == 0
		for j, earlier := range ops[:i] {
			ready = ready && (received>>j&1 != 0 || !waitsFor(op, earlier))
		}
		if ready {
			variants = append(variants, x.follow(p, replicas, append(slices.Clip(order), i))...)
		}
	}
	return variants
}

// prefix returns the number of operations before the first that a set lacks.
func prefix(set int) int { return bits.TrailingZeros(^uint(set)) }

// receive lets a real replica apply operations. It then learns that some are committed.
func (x *explorer) receive(p promises, replicas int, order []int, mark int) []*image {
	disks := make([]disk, replicas)
	for i := range disks {
		disks[i] = disk{images: []*image{x.initial}}
	}
	r := start(disks, 0, term.Epoch, term.Nonce, unasked).replicas[1]
	link, marks := protocol.Link{Epoch: term.Epoch, Attempt: 2}, protocol.Marks{Committed: term, Stable: term}
	send := func(request protocol.Request) {
		if _, err := r.Handle(request); err != nil {
			panic(err)
		}
	}
	send(&protocol.Mark{Link: link, Marks: marks, Sync: true})
	received := 0
	for _, i := range order {
		send(&protocol.Apply{Link: link, Marks: marks, Op: x.ops[i]})
		if received |= 1 << i; p.synced>>i&1 != 0 && p.synced&^received == 0 {
			marks.Committed = version(prefix(p.synced))
			send(&protocol.Mark{Link: link, Marks: marks, Sync: true})
		}
	}
	if mark > prefix(p.synced) {
		send(&protocol.Mark{Link: link, Marks: protocol.Marks{Committed: version(mark), Stable: marks.Committed}})
	}
	return disks[1].images
}

// multisets returns all ascending lists of size numbers below n.
func multisets(n, size int) iter.Seq[[]int] {
	return func(yield func([]int) bool) {
		if size == 0 {
			yield(nil)
			return
		}
		for highest := range n {
			for rest := range multisets(highest+1, size-1) {
				if !yield(append(slices.Clip(rest), highest)) {
					return
				}
			}
		}
	}
}
