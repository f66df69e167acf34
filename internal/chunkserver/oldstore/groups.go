package oldstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const groupsName = "groups"

// The kinds of records in the journal "groups".
const (
	setGroup = 1 + iota
	deleteGroup
	setGeneration
	deleteLayer
	setParent
	enableStripes
)

const (
	// groupsFeatures has the features for layers with parents, and for stripes.
	groupsFeatures = 1 | 2
	// lossLayer has the group's last loss as its generation.
	lossLayer = 0
	// tombstone is the generation of a layer that was merged away.
	tombstone = math.MaxUint64
	// NothingHidden is the Hidden of a layer in which all chunks of its parent show.
	NothingHidden = math.MaxUint32
)

// Layer is the record of a layer.
type Layer struct {
	// Generation is at least 1.
	Generation ashlar.Generation
	// Tombstone says that the layer is merged away. If that merge is unfinished, reads still need its chunks.
	Tombstone bool
	// Parent shows where the layer's blocks are absent, in the chunks before the index Hidden. It may be 0.
	Parent ashlar.LayerID
	Hidden uint32

	// stacked says that the layer has or had a parent, whose files a merge can have renamed into it.
	stacked bool
}

// Layer returns the record of a layer.
func (g *Group) Layer(id ashlar.LayerID) Layer {
	if l, ok := g.Layers[id]; ok {
		return l
	}
	return Layer{Generation: 1, Hidden: NothingHidden}
}

func (d *Disk) readGroups() error {
	want := expected("ASHLGRPS", 1, d.Cluster)
	want.Incompat = groupsFeatures
	j, mirror := d.readJournal(groupsName, want)
	if mirror != nil {
		j = *mirror
	}
	if errors.Is(j.err, fs.ErrNotExist) {
		if groups, err := d.config.list(chunksName); err != nil || len(groups) == 0 { // its first opening has not finished
			return err
		}
	}
	for i := 0; i < len(j.records) && j.err == nil; i++ {
		j.err = decode(j.records[i], d.applyGroupRecord)
	}
	if j.err != nil {
		return fmt.Errorf("the records of the placement groups are unusable, so no data on the disk can be trusted: %w", j.err)
	}
	return nil
}

func (d *Disk) applyGroupRecord(c *wire.Codec) {
	var kind byte
	var id ashlar.PGID
	if wire.U8(c, &kind); kind == enableStripes {
		return
	}
	wire.U32(c, &id)
	g := d.group(id)
	switch d.Groups[id], g.Config.ID = g, id; kind {
	case setGroup:
		g.decodeConfig(c)
	case deleteGroup:
		delete(d.Groups, id)
	case setGeneration, deleteLayer, setParent:
		g.applyLayerRecord(c, kind)
	default:
		c.Fail("a record has the unknown kind %d", kind)
	}
}

func (g *Group) decodeConfig(c *wire.Codec) {
	wire.U32(c, &g.Config.Pool)
	wire.U64(c, &g.Config.Epoch)
	wire.List(c, &g.Config.Members, math.MaxUint8, func(c *wire.Codec, m *ashlar.Member) {
		wire.U32(c, &m.Disk)
		wire.U32(c, new(uint32)) // the node
		wire.U8(c, &m.State)
		wire.Text(c, new(string), math.MaxUint16) // its address
		wire.U64(c, new(uint64))                  // its incarnation
	})
	wire.Bool(c, &g.Config.LastCopy)
	wire.U64(c, &g.LastInSync)
	wire.U64(c, &g.Adopted)
}

func (g *Group) applyLayerRecord(c *wire.Codec, kind byte) {
	var id ashlar.LayerID
	var generation ashlar.Generation
	wire.U64(c, &id)
	l := g.Layer(id)
	switch kind {
	case setParent:
		wire.U64(c, &l.Parent)
		wire.U32(c, &l.Hidden)
		l.stacked = true
	case deleteLayer:
		if l = (Layer{Generation: 1, Tombstone: l.Tombstone, Hidden: NothingHidden}); !l.Tombstone {
			delete(g.Layers, id)
			return
		}
	case setGeneration:
		switch wire.U64(c, &generation); {
		case id == lossLayer:
			g.Loss = max(g.Loss, ashlar.Epoch(generation))
			return
		case generation == tombstone:
			l.Tombstone = true
		default:
			l.Generation = max(l.Generation, generation)
		}
	}
	g.Layers[id] = l
}
