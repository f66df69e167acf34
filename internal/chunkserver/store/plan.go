package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// plan is what a transaction does to the layers and their parts. Making it can fail or wait for the
// disk, and applying it cannot. The group's lock must be held from the one to the other.
type plan struct {
	s      *Store
	txn    *Txn
	serial uint64 // of the group

	layers  map[ashlar.LayerID]*index.Layer // nil for a deleted layer
	puts    []put
	deleted []index.Part
	changed []index.Chunks
	adopted []adoptedFile
	// cost is the work of the checkpoint that Txn.cost has not counted.
	cost int
}

// put adds the extent of an operation to a part, or only erases its range there.
type put struct {
	part   index.Part
	extent *extent.Extent
	erase  bool
}

func (s *Store) plan(g *group, t *Txn) (*plan, error) {
	p := &plan{s: s, txn: t, serial: g.serial.Load()}
	if p.serial == 0 {
		p.serial = s.newSerial()
	}
	for i := range t.ops {
		var err error
		switch o := &t.ops[i]; o.kind {
		case opExtent:
			err = p.addExtent(o.layer, &o.extent)
		case opSetLayer:
			err = p.setRecord(o.layer, o.record)
		case opDeleteLayer:
			err = p.deleteLayer(o.layer)
		case opMerge:
			err = p.merge(o.lower, o.layer, o.survivor, o.record.Version)
		case opAdopt:
			err = p.adopt(o.layer, o.adoption)
		case opDeleteGroup:
			if len(t.ops) > 1 {
				err = invalid(errors.New("the deletion of a group must be alone in its transaction"))
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return p, nil
}

func invalid(err error) error { return ashlar.E("commit", ashlar.Invalid, "", err) }

func (p *plan) layer(id ashlar.LayerID) (*index.Layer, error) {
	if id == 0 {
		return nil, invalid(errors.New("0 is not a layer"))
	}
	if l, ok := p.layers[id]; ok {
		return l, nil
	}
	return p.s.layer(index.LayerKey{Group: p.serial, ID: id})
}

func (p *plan) setLayer(id ashlar.LayerID, l *index.Layer) {
	if p.layers == nil {
		p.layers = map[ashlar.LayerID]*index.Layer{}
	}
	p.layers[id] = l
}

func (p *plan) newPart(home ashlar.LayerID) index.Part {
	return index.Part{Home: index.LayerKey{Group: p.serial, ID: home}, Serial: p.s.newSerial()}
}

// wholeLayer is all chunks of a layer.
func wholeLayer(id ashlar.LayerID) index.Chunks { return index.Chunks{Layer: id, End: 1 << 32} }

func (p *plan) setRecord(id ashlar.LayerID, r index.Record) error {
	old, err := p.layer(id)
	if err != nil {
		return err
	}
	l := &index.Layer{Record: r}
	if old != nil {
		l.Parts, l.Target = old.Parts, old.Target
	} else {
		l.Parts = []index.Part{p.newPart(id)}
	}
	switch {
	case r.Parent == id:
		return invalid(fmt.Errorf("layer %d cannot lie on itself", id))
	case r.Family != 0:
	case old != nil:
		l.Family = old.Family
	case r.Parent == 0:
		l.Family = id
	default:
		parent, err := p.existingLayer(r.Parent)
		if err != nil {
			return err
		}
		l.Family = parent.Family
	}
	p.setLayer(id, l)
	p.changed = append(p.changed, index.Chunks{Layer: id})
	return nil
}

func (p *plan) existingLayer(id ashlar.LayerID) (*index.Layer, error) {
	l, err := p.layer(id)
	if l == nil && err == nil {
		err = ashlar.E("commit", ashlar.NotExist, fmt.Sprint("layer ", id), nil)
	}
	return l, err
}

func (p *plan) deleteLayer(id ashlar.LayerID) error {
	l, err := p.layer(id)
	if l != nil {
		p.setLayer(id, nil)
		p.deleted, p.changed = append(p.deleted, l.Parts...), append(p.changed, wholeLayer(id))
	}
	return err
}

// merge concatenates the parts of two layers. The larger target stays the target, so the cleaner moves the fewer rows.
func (p *plan) merge(lowerID, upperID, survivor ashlar.LayerID, v extent.Version) error {
	lower, lowerErr := p.existingLayer(lowerID)
	upper, upperErr := p.existingLayer(upperID)
	if err := errors.Join(lowerErr, upperErr); err != nil {
		return err
	}
	switch {
	case upper.Parent != lowerID:
		return invalid(fmt.Errorf("cannot merge layers %d and %d: the upper one lies on layer %d", lowerID, upperID, upper.Parent))
	case survivor != lowerID && survivor != upperID:
		return invalid(fmt.Errorf("cannot merge layers %d and %d into layer %d: the survivor must be one of them", lowerID, upperID, survivor))
	}
	lowerRows, lowerErr := p.s.rows(lower.Parts[lower.Target])
	upperRows, upperErr := p.s.rows(upper.Parts[upper.Target])
	merged := &index.Layer{Record: upper.Record, Parts: slices.Concat(upper.Parts, lower.Parts), Target: upper.Target}
	if lowerRows > upperRows {
		merged.Target = len(upper.Parts) + lower.Target
	}
	if survivor == lowerID {
		merged.Record = lower.Record
	}
	merged.Parent, merged.Version = lower.Parent, v
	p.setLayer(lowerID, nil)
	p.setLayer(upperID, nil)
	p.setLayer(survivor, merged)
	p.changed = append(p.changed, wholeLayer(lowerID), wholeLayer(upperID))
	return errors.Join(lowerErr, upperErr)
}

// addExtent puts an extent into the layer's target, and erases its range in the parts above that.
func (p *plan) addExtent(id ashlar.LayerID, e *extent.Extent) error {
	l, err := p.layer(id)
	if l == nil && err == nil {
		err = p.setRecord(id, index.Record{Version: e.Version})
		l = p.layers[id]
	}
	if err != nil {
		return err
	}
	p.changed = append(p.changed, index.Chunks{Layer: id, First: uint64(extent.Chunk(e.Start)), End: uint64(extent.Chunk(e.End-1)) + 1})
	parts := l.Parts[:l.Target+1]
	if e.Kind == extent.Erased {
		parts = l.Parts
	}
	if e.Size() > extent.DataMax {
		if parts, err = p.partsForLongRange(id, l, parts, e); err != nil {
			return err
		}
	}
	p.cost += len(parts) - 1
	for i, part := range parts {
		p.puts = append(p.puts, put{part, e, i < len(parts)-1})
	}
	return nil
}

// partsForLongRange bounds the rows that a checkpoint must remove for a truncation or a long discard. If
// there can be too many, the zeros go into a part on top, which the cleaner folds in steps.
func (p *plan) partsForLongRange(id ashlar.LayerID, l *index.Layer, parts []index.Part, e *extent.Extent) ([]index.Part, error) {
	cost, topCost := 0, 0
	for i, part := range parts {
		rows, err := p.s.rows(part)
		if err != nil {
			return nil, err
		}
		if cost += int(min(rows, uint64(e.Blocks())) / rowsPerLookup); i == 0 {
			topCost = cost
		}
	}
	switch limit := p.s.sizes.Cost / 16; {
	case cost <= limit || e.Kind != extent.Zero:
		p.cost += cost
		return parts, nil
	case topCost <= limit && l.Target > 0:
		p.cost += topCost
		p.setLayer(id, l) // the cleaner may have just dropped the part from the index's row
		return parts[:1], nil
	}
	l = &index.Layer{Record: l.Record, Parts: slices.Concat([]index.Part{p.newPart(id)}, l.Parts), Target: l.Target + 1}
	p.setLayer(id, l)
	return l.Parts[:1], nil
}

// apply changes the active memtable. payload is the offset in the journal of the transaction's record.
func (p *plan) apply(g *group, payload uint64) {
	s, t := p.s, p.txn
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.active
	g.commits.Add(1)
	changes := m.group(p.serial, t.Group)
	if g.serial.Swap(p.serial) == 0 {
		changes.created = true
	}
	for i := range t.ops {
		switch o := &t.ops[i]; o.kind {
		case opExtent:
			if o.extent.InJournal() {
				o.extent.Offset += payload
				m.journalBytes += o.extent.Size()
			}
		case opSetValue:
			changes.values[o.name] = o.value
		case opForgetChanges:
			changes.forget = later(changes.forget, o.record.Version)
		case opDeleteGroup:
			changes.deleted = true
			g.serial.Store(0)
			g.restructured.Add(1)
		case opDeleteLayer, opMerge:
			g.restructured.Add(1)
		}
	}
	for id, l := range p.layers {
		m.setLayer(index.LayerKey{Group: p.serial, ID: id}, l)
	}
	for _, put := range p.puts {
		if e := put.extent; put.erase {
			m.put(put.part, extent.Extent{Start: e.Start, End: e.End, Kind: extent.Erased})
		} else {
			m.put(put.part, *e)
		}
	}
	for _, part := range p.deleted {
		delete(m.parts, part)
	}
	m.deleted = append(m.deleted, p.deleted...)
	for _, file := range p.adopted {
		m.adopted[file.number] = file.adoption
	}
	for _, chunks := range p.changed {
		if t.Mark != (extent.Version{}) {
			changes.changes[chunks] = later(changes.changes[chunks], t.Mark)
		}
	}
}

func later(a, b extent.Version) extent.Version {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}
