package groupsim

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// This file has the checks that look at the disks. clients.go has those of the results of requests.

// identity names the content of a block.
type identity struct {
	position uint64
	version  extent.Version
}

// content names the bytes of a block. An imported block's bytes also depend on the replica's base.
type content struct {
	identity
	base protocol.Base
}

func (p *process) content(id identity) content {
	if id.version.Imported() {
		return content{id, p.replica.State().Base}
	}
	return content{identity: id}
}

// checkContent fails if a block has had other bytes on any disk.
func (s *sim) checkContent(p *process, id identity, block []byte) {
	key, hash := p.content(id), extent.HashBlock(block)
	if known, ok := s.contents[key]; ok && known != hash {
		s.fail("disk %d gives version %s of position %x a second content", p.node.id, describe(id.version), id.position)
	}
	s.contents[key] = hash
}

// request names a client's write.
type request struct {
	session ashlar.SessionID
	seq     uint64
}

// eachLayer calls f with the extents of each layer of a disk.
func (s *sim) eachLayer(p *process, f func(ashlar.LayerID, extent.List)) {
	layers, _ := p.disk.Layers() // a store that has failed is restarted
	for _, id := range layers {
		list, _, _ := p.disk.Scan(extent.Whole(id), math.MaxInt) // a file has fewer chunks than one scan imports
		f(id, list)
	}
}

// dump describes everything in which in-sync replicas must be equal.
func (s *sim) dump(p *process) string {
	var b strings.Builder
	s.eachLayer(p, func(id ashlar.LayerID, list extent.List) {
		record, _ := p.disk.Layer(id)
		fmt.Fprintf(&b, "layer %d %v:", id, record)
		var at identity
		for _, e := range list {
			if s.counts.recordsLost && e.Version.Imported() && !s.scrubbed {
				continue
			}
			if e.Start != at.position || e.Version != at.version {
				fmt.Fprintf(&b, "%x [%x %s ", at.position, e.Start, describe(e.Version))
			}
			at = identity{e.End, e.Version}
		}
		fmt.Fprintf(&b, "%x\n", at.position)
	})
	values, _ := p.disk.Values()
	state, _ := protocol.DecodeState(values["state"])
	results, _ := protocol.DecodeResults(values["results"])
	for name, value := range values {
		if receipt, v, _ := protocol.DecodeReceipt(value); strings.HasPrefix(name, "receipt") && protocol.Term(v) == protocol.Term(state.Mark()) {
			results.Add(receipt, v)
		}
	}
	fmt.Fprintf(&b, "loss %d, results %x", state.Loss, results.Encode())
	return b.String()
}

// blocks returns the blocks that a disk references, and whether it has them intact. A stripe has its blocks even while it is unreachable.
func (s *sim) blocks(p *process) map[identity]bool {
	defer func(down bool) { s.tier.down = down }(s.tier.down)
	s.tier.down = false
	all := map[identity]bool{}
	s.eachLayer(p, func(id ashlar.LayerID, list extent.List) {
		var blocks []extent.Block
		for _, e := range list {
			// A vanished file of the old release can leave a whole chunk missing, far beyond the cells.
			for at := e.Start; at < e.End && at%ashlar.ChunkSizeMax < oldChunkSize && e.Kind != extent.Zero; at += extent.BlockSize {
				blocks = append(blocks, extent.Block{Position: at, Version: e.Version})
			}
		}
		_ = p.disk.Fetch(id, blocks)
		for _, b := range blocks {
			if b.Data != nil && b.Version.Imported() {
				s.checkContent(p, identity{b.Position, b.Version}, b.Data)
			}
			all[identity{b.Position, b.Version}] = all[identity{b.Position, b.Version}] || b.Data != nil
		}
	})
	return all
}

// committing checks a transaction. It returns the checks for after the commit.
func (s *sim) committing(p *process, e replica.Edit) func() {
	for _, c := range e.Changes {
		for at := c.Start; c.Kind == protocol.PutData && at < c.End; at += extent.BlockSize {
			var block [extent.BlockSize]byte
			copy(block[:], c.Data[at-c.Start:])
			s.checkContent(p, identity{at, c.Version}, block[:])
		}
	}
	if len(e.Values) == 1 && strings.HasPrefix(e.Values[0].Name, "receipt") {
		s.checkFirstApplication(p, e.Values[0].Value)
	}
	s.checkState(p, e)
	// No transaction may remove a block that the primary still references afterwards. It may be the last intact one (I-16).
	primary := s.masters.primary().proc
	switch m := s.current.handles().(type) {
	case *protocol.Copy:
		if m.Epoch != s.masters.group.Epoch {
			primary = nil
		}
	case *protocol.Apply:
		if m.Epoch != s.masters.group.Epoch || len(e.Changes) == 0 || e.Changes[0].Kind != protocol.DeleteLayer {
			primary = nil
		}
	default:
		primary = nil
	}
	if primary == nil {
		return func() {}
	}
	before := s.blocks(p)
	return func() {
		after := s.blocks(p)
		maps.DeleteFunc(before, func(id identity, intact bool) bool { return !intact || after[id] })
		s.eachLayer(primary, func(layer ashlar.LayerID, list extent.List) {
			if _, deletes := s.current.request.(*protocol.Apply); deletes && (s.layers[layer] == nil || s.layers[layer].deleting) {
				return
			}
			for _, id := range sortedIdentities(before) {
				if at := list.Overlapping(id.position, id.position+1); len(at) > 0 && at[0].Version == id.version && at[0].Kind != extent.Zero {
					s.fail("disk %d drops version %s of position %x, which the primary has", p.node.id, describe(id.version), id.position)
				}
			}
		})
	}
}

// checkState checks that a new loss has a cause.
func (s *sim) checkState(p *process, e replica.Edit) {
	i := slices.IndexFunc(e.Values, func(v replica.Value) bool { return v.Name == "state" })
	if i < 0 {
		return
	}
	n := p.node
	state, _ := protocol.DecodeState(e.Values[i].Value)
	if !s.losses[state.Loss] && !n.unclean && !s.counts.damaged {
		s.fail("disk %d records a loss in epoch %d without a cause", n.id, state.Loss)
	}
	if s.losses[state.Loss] = true; len(state.History) > 0 && state.Mark().Op == state.History[len(state.History)-1].First && state.Life == p.store.Life() {
		n.joined, n.unclean = max(n.joined, n.sent), false
	}
}

func (t *task) handles() any {
	if t == nil {
		return nil
	}
	return t.request
}

func sortedIdentities(blocks map[identity]bool) []identity {
	return slices.SortedFunc(maps.Keys(blocks), func(a, b identity) int {
		return cmp.Or(a.version.Compare(b.version), cmp.Compare(a.position, b.position))
	})
}

// checkFirstApplication fails if the primary applies a write whose earlier application it still has.
func (s *sim) checkFirstApplication(p *process, stored string) {
	receipt, v, _ := protocol.DecodeReceipt(stored)
	key := request{receipt.Session, receipt.Seq}
	if !slices.Contains(s.versions[key], v) {
		s.versions[key] = append(s.versions[key], v)
	}
	if len(s.versions[key]) == 1 || s.current.request != nil {
		return
	}
	s.eachLayer(p, func(_ ashlar.LayerID, list extent.List) {
		if slices.ContainsFunc(list, func(e extent.Extent) bool { return slices.Contains(s.versions[key], e.Version) }) {
			s.fail("disk %d applies write %v twice", p.node.id, key)
		}
	})
}

// handled counts a request between replicas. After a Join it returns the dump of the replica.
func (s *sim) handled(p *process, request protocol.Request, reply *protocol.Reply) (joined string) {
	switch m := request.(type) {
	case *protocol.Fetch:
		for _, b := range reply.Blocks {
			if b.Data != nil {
				s.counts.Fetched++
			}
		}
	case *protocol.Join:
		return s.dump(p)
	case *protocol.Copy:
		s.counts.Copied += len(m.Pieces)
	case *protocol.Scan:
		s.counts.Copied++
	case *protocol.Compare:
		s.counts.Compared += len(m.Pieces)
	}
	return ""
}

// reachable returns the running disks that the primary can ask for blocks.
func (s *sim) reachable() (disks []*process) {
	for _, n := range s.nodes {
		if known := s.masters.state(n) != 0 || slices.Contains(s.masters.replaced, n.id); known && n.proc != nil {
			disks = append(disks, n.proc)
		}
	}
	return disks
}

// unreadable checks that no reachable disk has the blocks that a read has failed on. That is certain only
// if nothing has happened meanwhile.
func (s *sim) unreadable(p *process, f *file, positions []uint64, certain bool) {
	if s.counts.Unreadable += len(positions); !s.counts.damaged && !f.unsure {
		s.fail("blocks of layer %d are unreadable without any damage", f.address.Layer)
	}
	f.lost = cellAt(positions[0])/blockCells + 1
	for _, at := range positions {
		visible, _ := p.disk.Visible(extent.Span{Layer: f.address.Layer, Start: at, End: at + extent.BlockSize})
		for _, other := range s.reachable() {
			if !certain || len(visible) == 0 {
				break
			}
			if id := (identity{at, visible[0].Version}); p.content(id) == other.content(id) && s.blocks(other)[id] {
				s.fail("position %x of layer %d is unreadable, but disk %d has it", at, f.address.Layer, other.node.id)
			}
		}
	}
}

// checkUnneeded checks that a primary has all its blocks that another disk has.
func (s *sim) checkUnneeded(primary *process, n *node) {
	if n.proc == nil {
		return
	}
	own, other := s.blocks(primary), s.blocks(n.proc)
	for _, id := range sortedIdentities(own) {
		if !own[id] && other[id] && primary.content(id) == n.proc.content(id) {
			s.fail("disk %d lacks version %s of position %x, which disk %d has", primary.node.id, describe(id.version), id.position, n.id)
		}
	}
}

// checkEqual checks that the replicas are equal, and that a scrub has left each with all blocks that any has.
func (s *sim) checkEqual() {
	primary := s.masters.primary().proc
	s.scrubbed = true
	want := s.dump(primary)
	for _, n := range s.masters.members(ashlar.InSync) {
		if got := s.dump(n.proc); got != want {
			s.fail("disk %d has\n%s\nbut the primary %d has\n%s", n.id, got, primary.node.id, want)
		}
		for _, other := range s.reachable() {
			if (s.counts.damaged || s.past != nil) && other != n.proc {
				s.checkUnneeded(n.proc, other.node)
			}
		}
	}
}
