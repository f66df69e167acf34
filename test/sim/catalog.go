package sim

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withCatalog has the disks move their catalogs to tables after a few changes. In half of these runs the
// tables are on the machine's first disk, as on an SSD. The tables, their mirror or both are damaged at
// many starts, on any number of machines, because that must cost nothing but a rebuild.
const withCatalog = "catalog"

// catalogDir returns the setting disk.catalog of the machine's disks.
func (m *Machine) catalogDir() string {
	if conf := &m.c.conf; !conf.has(withCatalog) || newRand(conf.Seed, withCatalog+" place").IntN(2) == 0 {
		return ""
	}
	return m.disks[0].path + "/catalogs"
}

// prepareCatalogs configures the catalogs of a chunkserver that is about to start, and may damage them.
func (m *Machine) prepareCatalogs(conf *chunkserver.Config) error {
	run := &m.c.conf
	if !run.has(withCatalog) {
		return nil
	}
	rng := newRand(run.Seed, withCatalog+m.name+m.c.trace.Now().String())
	conf.Checkpoint = 1 + rng.IntN(8)
	ssd := m.catalogDir()
	for i := range conf.Disks {
		conf.Disks[i].Catalog = ssd
	}
	if ssd != "" && vfs.MakeDir(m.disks[0].mem, ssd) != nil {
		return nil // the disk is full, and the catalogs stay on their own disks
	}
	if rng.IntN(2) == 0 {
		return nil
	}
	d, kind := m.disks[1+rng.IntN(len(m.disks)-1)], []string{rot, zero, misdirect, vanish}[rng.IntN(4)]
	own := path.Join(d.path, chunkstore.CatalogName)
	copies := []tablesCopy{{d, own}, {d, own + chunkstore.MirrorSuffix}}
	if ssd != "" {
		copies = []tablesCopy{{m.disks[0], ssd}, {d, own}}
	}
	var err error
	for _, c := range [][]tablesCopy{copies[:1], copies[1:], copies, copies}[rng.IntN(4)] {
		err = errors.Join(err, m.damageTables(c, kind))
	}
	return err
}

// tablesCopy is a directory with the tables of catalogs, or with their mirror.
type tablesCopy struct {
	disk *Disk
	dir  string
}

// damageTables counts any damage as a loss of the catalog, because the other copy may be incomplete or damaged too.
func (m *Machine) damageTables(c tablesCopy, kind string) error {
	var names []string
	if err := walkFiles(c.disk.mem, c.dir, func(name string) error { names = append(names, name); return nil }); err != nil {
		return err
	}
	where, err := c.disk.Damage(kind, names, nil)
	m.c.noteDamage("of a catalog on %s: %s %s", m.name, kind, where)
	for _, owner := range m.disks[1:] {
		if where != "" && (owner == c.disk || c.disk == m.disks[0]) {
			err = errors.Join(err, m.c.loseCatalog(owner))
		}
	}
	return err
}

// checkCatalog compares what the catalog of a disk says about groups with the chunk files.
func checkCatalog(d *chunkstore.Disk, groups map[ashlar.PGID]bool) (err error) {
	for _, r := range d.Groups() {
		if g := r.Config.ID; groups[g] {
			if gerr := checkCatalogOf(d, g); gerr != nil {
				err = errors.Join(err, fmt.Errorf("the catalog of pg %d: %w", g, gerr))
			}
		}
	}
	return err
}

func checkCatalogOf(d *chunkstore.Disk, g ashlar.PGID) error {
	keys, err := d.Keys(g, wire.ChunkKey{}, math.MaxInt32)
	if err != nil {
		return err
	}
	var digest uint64
	for _, k := range keys {
		digest += chunkstore.NameDigest(k)
	}
	if t, known := d.Totals(g); !exCatalogIncomplete.applies(!known) && (t.Chunks != uint64(len(keys)) || t.Digest != digest) {
		return fmt.Errorf("it has the totals %+v, but %d chunks with the digest %d", t, len(keys), digest)
	}
	changed := map[ashlar.Epoch][]chunkstore.Change{}
	for _, k := range keys {
		info, ok, err := d.Info(chunkstore.Key{Group: g, Layer: k.Layer, Index: k.Index})
		if err != nil {
			return err
		}
		if exCatalogIncomplete.applies(!ok || info.Damaged || info.ChangedEpoch == 0) {
			continue
		}
		since := info.ChangedEpoch - 1
		if _, asked := changed[since]; !asked {
			list, known, err := d.Changes(g, since, chunkstore.Change{}, math.MaxInt32)
			if err != nil {
				return err
			} else if exCatalogIncomplete.applies(!known) {
				continue
			}
			changed[since] = list
		}
		if !slices.ContainsFunc(changed[since], func(c chunkstore.Change) bool { return c.ChunkKey == k && !c.Deleted }) {
			return fmt.Errorf("%v changed in epoch %d, and is not among the changes", info.Key, info.ChangedEpoch)
		}
	}
	return nil
}
