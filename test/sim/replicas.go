package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// placedBlock is a block of an item: its place in a chunk, and what the cluster returned for it.
type placedBlock struct {
	item string
	key  chunkstore.Key
	off  uint32
	want []byte
}

// placeBlocks reads every item through the cluster and finds the chunks of its blocks.
func (r *run) placeBlocks() (out []placedBlock, err error) {
	err = r.eachItem(func(ctx context.Context, w *worker, it *item) error {
		blocks, err := w.readItem(ctx, it)
		if err != nil {
			return err
		}
		ref, _, err := w.locate(ctx, it)
		for i, off := range it.offsets {
			if x, lerr := ref.Layout.Locate(off, history.BlockSize); lerr == nil { // else nothing was written there
				out = append(out, placedBlock{it.name, chunkstore.Key{Group: x.Group, Layer: ref.Layer, Index: x.Chunk}, x.Off, blocks[i]})
			}
		}
		return err
	})
	return out, err
}

// checkReplicas opens each disk of the stopped cluster. Every in-sync replica alone must have
// the blocks that the cluster returned. st is the last status of the cluster.
func (r *run) checkReplicas(st *wire.Status, blocks []placedBlock) (err error) {
	for d, groups := range r.inSyncGroups(st) {
		if derr := errors.Join(r.c.survival.CheckRepaired(d, groups), r.checkDisk(r.c.byName[d.host], d.path, groups, blocks)); derr != nil {
			err = errors.Join(err, fmt.Errorf("replica on %s of %s alone: %w", d.path, d.host, derr))
		}
	}
	return err
}

// inSyncGroups yields the disks that have in-sync replicas, with their groups.
func (r *run) inSyncGroups(st *wire.Status) iter.Seq2[*Disk, map[ashlar.PGID]bool] {
	return func(yield func(*Disk, map[ashlar.PGID]bool) bool) {
		for _, s := range st.Disks {
			groups := map[ashlar.PGID]bool{}
			for _, g := range st.Groups {
				if slices.ContainsFunc(g.Members, func(m wire.MemberStatus) bool { return m.Disk == s.ID && m.State == ashlar.InSync.String() }) {
					groups[ashlar.PGID(g.ID)] = true
				}
			}
			if len(groups) == 0 {
				continue
			}
			disks := r.c.byName[s.Node].disks
			if !yield(disks[slices.IndexFunc(disks, func(d *Disk) bool { return d.path == s.Path })], groups) {
				return
			}
		}
	}
}

func (r *run) checkDisk(m *Machine, dir string, groups map[ashlar.PGID]bool, blocks []placedBlock) error {
	d, err := chunkstore.Open(chunkstore.Config{
		FS: mount(m.disks), Dir: dir, Cluster: r.c.id, BootID: m.bootID(), Clock: m.clock,
		Engine: pebbleenv.NewEngine(1 << 20), CatalogDir: m.catalogDir(), Stripes: r.c.survival.OpenShards(),
	})
	if err != nil {
		return err
	}
	for _, b := range blocks {
		// A replica that was dropped while the cluster stopped has no record of its group.
		if _, ok := d.Group(b.key.Group); !groups[b.key.Group] || exReplicaMoved.applies(!ok) {
			continue
		}
		r.c.replicaReads++
		got := make([]byte, history.BlockSize)
		if _, _, err = d.Read(b.key, b.off, history.BlockSize, got); err == nil && !bytes.Equal(got, b.want) {
			err = fmt.Errorf("it holds the values %v instead of %v", history.Values(got), history.Values(b.want))
		}
		if err != nil {
			err = fmt.Errorf("%s, %v at offset %d: %w", b.item, b.key, b.off, err)
			break
		}
	}
	return errors.Join(err, r.c.checkStacks(d, groups), checkCatalog(d, groups), d.Close())
}
