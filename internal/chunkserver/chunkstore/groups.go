package chunkstore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Group records, file "groups", a journal with magic "ASHLGRPS". A body is a
// kind u8 and, in the encoding of package wire:
//
//	1 group       placement group (wire.CodeGroup), last in-sync epoch u64,
//	              adopted epoch u64
//	2 no group    group u32; its generations go too
//	3 generation  group u32, layer u64, generation u64
//	4 no layer    group u32, layer u64: neither generation nor stack
//	5 stack       group u32, layer u64, parent u64, hidden u32 (wire.Stacked)
//	6 stripes     nothing: the disk may have references to stripes, or shards
//
// A file with a record of kind 5 has the incompatible feature 1. Kind 6 has the feature 2.
//
// Later bodies replace earlier ones.
const (
	groupSet     = 1
	groupDrop    = 2
	groupGen     = 3
	groupNoGen   = 4
	groupStack   = 5
	groupStripes = 6

	// featureStacks says that layers lie over others.
	featureStacks = 1 << 0
	// featureStripes says that the disk may have cold blocks or shards.
	featureStripes = 1 << 1

	groupsName   = "groups"
	groupsLogMax = 192 << 10
)

var groupsMagic = header.Magic([]byte("ASHLGRPS"))

// GroupRecord is what a disk durably knows of a placement group it is a
// member of.
type GroupRecord struct {
	// Config is the group as of the highest epoch recorded; anything lower is
	// refused (I-4).
	Config ashlar.Group
	// LastInSync is the last epoch in which this disk was in-sync, 0 if none.
	LastInSync ashlar.Epoch
	// Adopted is the last epoch that this disk recorded for its primary, or 0 if the replica was replaced.
	Adopted ashlar.Epoch
}

type groupEntry struct {
	kind  byte
	rec   GroupRecord // 1
	group ashlar.PGID
	layer ashlar.LayerID
	gen   ashlar.Generation
	stack wire.Stacked // 5
}

func (e *groupEntry) fields(c *wire.Codec) {
	wire.U8(c, &e.kind)
	switch e.kind {
	case groupSet:
		wire.CodeGroup(c, &e.rec.Config)
		wire.U64(c, &e.rec.LastInSync)
		wire.U64(c, &e.rec.Adopted)
	case groupDrop:
		wire.U32(c, &e.group)
	case groupGen:
		wire.U32(c, &e.group)
		wire.U64(c, &e.layer)
		wire.U64(c, &e.gen)
	case groupNoGen:
		wire.U32(c, &e.group)
		wire.U64(c, &e.layer)
	case groupStack:
		wire.U32(c, &e.group)
		e.stack.Fields(c)
		e.layer = e.stack.Layer
	case groupStripes:
	default:
		c.Fail("the disk's journal of placement groups has a record of the unknown kind %d", e.kind)
	}
}

func (e groupEntry) encode() ([]byte, error) {
	c := wire.Encoder(nil)
	e.fields(c)
	return c.Bytes(), c.Err()
}

func decodeGroupEntry(b []byte) (groupEntry, error) {
	var e groupEntry
	c := wire.Decoder(b)
	e.fields(c)
	return e, c.Finish()
}

// groups is the log of group records and what it adds up to.
type groups struct {
	j   *journal
	clk clock.Clock

	// order is held by whoever changes anything, also while the log is written
	// anew: who only reads does not wait for the disk.
	order sync.Mutex
	base  int64
	// mustRewrite says that a record waits for a feature that the file does not
	// name yet.
	mustRewrite bool
	// wantStripes is the next file's featureStripes, and stripes that of the present file.
	wantStripes bool
	stripes     atomic.Bool

	mu      sync.Mutex
	recs    map[ashlar.PGID]GroupRecord
	gens    map[ashlar.PGID]map[ashlar.LayerID]ashlar.Generation
	merged  map[ashlar.PGID][]tombstone // those of generation merged, oldest first
	stacks  stacks
	layers  map[ashlar.PGID]layerIndex    // those with a generation or a stack record
	over    map[layerKey][]ashlar.LayerID // what lies right over a layer
	stacked atomic.Bool                   // there are any: without, reading needs no lock

	rejoined map[ashlar.PGID]ashlar.Epoch // see SourceEpoch
}

func newGroups(clk clock.Clock) *groups {
	return &groups{
		clk:  clk,
		recs: map[ashlar.PGID]GroupRecord{}, gens: map[ashlar.PGID]map[ashlar.LayerID]ashlar.Generation{}, merged: map[ashlar.PGID][]tombstone{}, stacks: stacks{},
		over: map[layerKey][]ashlar.LayerID{}, layers: map[ashlar.PGID]layerIndex{}, rejoined: map[ashlar.PGID]ashlar.Epoch{},
	}
}

// apply takes an entry in. s.order and s.mu must be held, or s not shared yet.
func (s *groups) apply(e groupEntry) {
	switch e.kind {
	case groupSet:
		s.noteRejoin(s.recs[e.rec.Config.ID], e.rec)
		s.recs[e.rec.Config.ID] = e.rec
	case groupDrop:
		delete(s.recs, e.group)
		delete(s.rejoined, e.group)
		delete(s.gens, e.group)
		delete(s.merged, e.group)
		for l := range s.stacks[e.group] {
			s.unstack(e.group, l)
		}
		delete(s.stacks, e.group)
		delete(s.layers, e.group)
	case groupGen:
		if s.gens[e.group] == nil {
			s.gens[e.group] = map[ashlar.LayerID]ashlar.Generation{}
		}
		if e.gen == merged && s.gens[e.group][e.layer] != merged {
			s.merged[e.group] = append(s.merged[e.group], tombstone{e.layer, s.clk.Now()})
		}
		s.gens[e.group][e.layer] = max(e.gen, s.gens[e.group][e.layer])
	case groupNoGen:
		if s.gens[e.group][e.layer] != merged {
			delete(s.gens[e.group], e.layer)
		}
		s.unstack(e.group, e.layer)
	case groupStack:
		s.unstack(e.group, e.layer)
		s.stack(e.group, e.stack)
	case groupStripes:
		s.wantStripes = true
		s.stripes.Store(true)
		return
	}
	if e.kind != groupSet && e.kind != groupDrop {
		s.reindex(e.group, e.layer)
	}
}

func (d *Disk) openGroups() error {
	s := newGroups(d.clk)
	d.groups = s
	s.j = d.mirroredJournal(groupsName, groupsHeader(d.id.cluster), mirrorSynced)
	bodies, damaged, err := s.j.read()
	if err != nil && (!errors.Is(err, fs.ErrNotExist) || d.id.owner > 1 && d.hasChunks()) {
		return fmt.Errorf("cannot read the placement group records: %w", err)
	}
	if damaged {
		return ashlar.E("read", ashlar.Corrupt, s.j.path, errors.New("placement group records are missing from the middle of the journal, so the data on this disk cannot be trusted and the disk must be emptied"))
	}
	for _, b := range bodies {
		e, err := decodeGroupEntry(b)
		if err != nil {
			return fmt.Errorf("cannot read the placement group records: %w", err)
		}
		s.apply(e)
	}
	return s.j.resume(s.rewrite(), nil)
}

func groupsHeader(c ashlar.ClusterID) header.Header {
	return header.Header{Magic: groupsMagic, Version: journalVersion, Cluster: c, Incompat: featureStacks | featureStripes}
}

func (d *Disk) hasChunks() bool {
	g, err := d.groupDirs()
	return err != nil || len(g) > 0
}

// rewrite writes the log anew. s.order must be held, or s not shared yet.
func (s *groups) rewrite() error {
	var bodies [][]byte
	add := func(e groupEntry) error {
		b, err := e.encode()
		bodies = append(bodies, b)
		return err
	}
	for g, r := range s.recs {
		if e := s.rejoined[g]; e != 0 {
			if err := add(groupEntry{kind: groupSet, rec: GroupRecord{Config: r.Config, LastInSync: e}}); err != nil {
				return err
			}
		}
		if err := add(groupEntry{kind: groupSet, rec: r}); err != nil {
			return err
		}
	}
	for g, layers := range s.gens {
		for l, gen := range layers {
			if gen == merged {
				continue
			}
			if err := add(groupEntry{kind: groupGen, group: g, layer: l, gen: gen}); err != nil {
				return err
			}
		}
		for _, t := range s.merged[g] { // in their order
			if err := add(groupEntry{kind: groupGen, group: g, layer: t.layer, gen: merged}); err != nil {
				return err
			}
		}
	}
	var features uint64 // an older release may read the file while it can
	for g, layers := range s.stacks {
		for _, e := range layers {
			features = featureStacks
			if err := add(groupEntry{kind: groupStack, group: g, stack: e}); err != nil {
				return err
			}
		}
	}
	if s.wantStripes {
		features, bodies = features|featureStripes, append(bodies, []byte{groupStripes})
	}
	s.j.head.Incompat = features
	if err := s.j.rewrite(bodies); err != nil {
		return err
	}
	s.stripes.Store(s.wantStripes)
	s.base = s.j.size()
	return nil
}

// put applies entries and returns when they are durable.
func (s *groups) put(entries ...groupEntry) error {
	return s.update(func() []groupEntry { return entries })
}

// update is put for entries that depend on the present ones. Nothing changes while build runs. Without
// entries it waits for the earlier ones, which may still be on their way to the disk.
func (s *groups) update(build func() []groupEntry) error {
	s.order.Lock()
	entries := build()
	ticket, err := s.add(entries)
	s.order.Unlock()
	switch {
	case err != nil:
		return err
	case len(entries) == 0:
		return s.j.waitAll()
	}
	return s.j.wait(ticket)
}

// add applies entries and returns the ticket to wait for, 0 if they are durable. s.order must be held.
func (s *groups) add(entries []groupEntry) (ticket uint64, err error) {
	for _, e := range entries {
		b, err := e.encode()
		if old, ok := s.recs[e.rec.Config.ID]; ok && e.kind == groupSet && old.Config.Epoch > e.rec.Config.Epoch {
			err = ashlar.E("record placement group", ashlar.WrongEpoch, fmt.Sprintf("pg %d", e.rec.Config.ID),
				fmt.Errorf("cannot record epoch %d of the placement group, because the disk has already recorded the later epoch %d", e.rec.Config.Epoch, old.Config.Epoch))
		}
		if err != nil {
			return 0, err
		}
		s.mu.Lock()
		s.apply(e)
		s.mu.Unlock()
		if e.kind == groupStack && s.j.head.Incompat&featureStacks == 0 {
			s.mustRewrite = true
		}
		ticket = s.j.add(b)
	}
	if s.mustRewrite { // its header has to say so first
		err := s.rewrite()
		s.mustRewrite = err != nil
		return 0, err
	}
	if s.j.size() > max(groupsLogMax, 2*s.base) {
		if err := s.rewrite(); ashlar.KindOf(err) != ashlar.NoSpace {
			return 0, err
		}
	}
	return ticket, nil
}

// Group returns the record of a group.
func (d *Disk) Group(g ashlar.PGID) (GroupRecord, bool) {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	r, ok := d.groups.recs[g]
	r.Config.Members = slices.Clone(r.Config.Members)
	return r, ok
}

// Groups returns the records of all groups, in order of their ids.
func (d *Disk) Groups() []GroupRecord {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	out := make([]GroupRecord, 0, len(d.groups.recs))
	for _, r := range d.groups.recs {
		r.Config.Members = slices.Clone(r.Config.Members)
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b GroupRecord) int { return int(int64(a.Config.ID) - int64(b.Config.ID)) })
	return out
}

// SetGroup records a group durably (I-4). A record of a lower epoch than the
// one there is refused with WrongEpoch. Concurrent callers share one sync.
func (d *Disk) SetGroup(r GroupRecord) error {
	if err := d.Failed(); err != nil {
		return err
	}
	if next := d.nextEpoch(r.Config.ID); next > 1 && r.Config.Epoch >= next {
		if err := d.syncDigests(r.Config.ID); err != nil {
			return err
		}
	}
	r.Config.Members = slices.Clone(r.Config.Members)
	return d.groups.put(groupEntry{kind: groupSet, rec: r})
}

// Generation returns the recorded generation of an object, 1 if none is.
func (d *Disk) Generation(g ashlar.PGID, l ashlar.LayerID) ashlar.Generation {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	return max(1, d.groups.gens[g][l])
}

// SetGeneration records an object's generation durably; a lower one than is
// recorded changes nothing (I-10).
func (d *Disk) SetGeneration(g ashlar.PGID, l ashlar.LayerID, gen ashlar.Generation) error {
	return d.SetGenerations(g, []wire.ObjectGen{{Layer: l, Gen: gen}})
}

// SetGenerations is SetGeneration of many objects at once.
func (d *Disk) SetGenerations(g ashlar.PGID, gens []wire.ObjectGen) error {
	if err := d.Failed(); err != nil {
		return err
	}
	// Those recorded already may still be on their way to the disk, so they
	// are added again rather than skipped.
	var entries []groupEntry
	for _, o := range gens {
		if o.Gen > 1 && o.Gen >= d.Generation(g, o.Layer) {
			entries = append(entries, groupEntry{kind: groupGen, group: g, layer: o.Layer, gen: o.Gen})
		}
	}
	if len(entries) == 0 {
		return nil
	}
	return d.groups.put(entries...)
}

// Generations returns the generations above 1 of a group's objects, in order
// of their layers.
func (d *Disk) Generations(g ashlar.PGID) []wire.ObjectGen {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	out := make([]wire.ObjectGen, 0, len(d.groups.gens[g]))
	for l, gen := range d.groups.gens[g] {
		out = append(out, wire.ObjectGen{Layer: l, Gen: gen})
	}
	slices.SortFunc(out, func(a, b wire.ObjectGen) int {
		if a.Layer < b.Layer {
			return -1
		}
		return 1
	})
	return out
}
