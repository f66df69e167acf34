package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/ownertest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Clients turn user quotas on and off during the faults, so the leaders count the volume while all other
// workloads change it. In the end, the counters in each master's store must equal a recount of its inodes.

const (
	withOwnerQuotas = "owner-quotas"
	ownedFiles      = 6
	fileOwners      = 3
	ownerPause      = 2 * time.Second
)

func (r *run) makeOwnersDir(ctx context.Context) (err error) {
	r.c.ownersDir, err = r.makeDir(ctx, r.c.volume.Root, withOwnerQuotas)
	return err
}

// defaultUserQuota returns a request for a limit that no workload reaches.
func (c *Cluster) defaultUserQuota(set uint8) *wire.SetOwnerQuota {
	return &wire.SetOwnerQuota{Root: c.volume.Root, Owner: wire.QuotaOwner{Default: true}, Set: set, Bytes: 1 << 50, Inodes: 1 << 30}
}

// changeOwners sets or removes the quota, or changes the existence, the owners or the size of a file.
func (w *worker) changeOwners() {
	if w.linger(ownerPause); !w.c.conf.has(withOwnerQuotas) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	name := fmt.Sprint("file", w.rng.IntN(ownedFiles))
	cred := ashlar.Cred{UID: w.rng.Uint32N(fileOwners), GID: w.rng.Uint32N(fileOwners), Checked: true}
	var err error
	switch n := w.rng.IntN(12); {
	case n < 3:
		set := []uint8{wire.QuotaBytes, wire.QuotaBytes, wire.QuotaBytes, wire.QuotaInodes, wire.QuotaRemove, wire.QuotaRemove}[w.rng.IntN(6)]
		err = w.conn.Do(ctx, cred, w.c.defaultUserQuota(set), &wire.Empty{})
		w.c.trace.add("client %d sets fields %d of the default user quota: %v", w.id, set, err)
	case n < 5:
		err = w.conn.Do(ctx, cred, &wire.Remove{Parent: w.c.ownersDir, Name: name}, &wire.Entry{})
	default:
		var e wire.Entry
		if err = w.conn.Do(ctx, cred, &wire.Make{Parent: w.c.ownersDir, Name: name, Type: ashlar.TypeFile, Mode: 0o644}, &e); err == nil {
			valid := []uint32{wire.SetUID, wire.SetGID, wire.SetSize}[w.rng.IntN(3)]
			m := &wire.SetAttr{Inode: e.Attr.Inode, Valid: valid, UID: cred.UID, GID: cred.GID, Size: e.Attr.Size + w.rng.Uint64N(100)}
			err = w.conn.Do(ctx, cred, m, &wire.Entry{})
		}
	}
	if ashlar.KindOf(err) == ashlar.Quota {
		w.wrong("a quota that is far from full refuses a change of %s: %v", name, err)
	}
	tolerate(err)
}

// endOwnerQuotas leaves the quota on, and waits until the volume is counted.
func (r *run) endOwnerQuotas() error {
	if !r.c.conf.has(withOwnerQuotas) {
		return nil
	}
	defer setNode(setNode(r.admin.node))
	return eventually(repairTimeout, func() error {
		if err := r.administer(r.c.defaultUserQuota(wire.QuotaBytes)); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		defer cancel()
		var quotas wire.OwnerQuotas
		err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetOwnerQuotas{Inode: r.c.volume.Root}, &quotas)
		if err == nil && quotas.Uncounted > 0 {
			err = fmt.Errorf("%d inodes are not counted for user quotas", quotas.Uncounted)
		}
		return err
	})
}

// checkOwnerCounters verifies the counters in the stores of the stopped masters.
func (r *run) checkOwnerCounters() error {
	if !r.c.conf.has(withOwnerQuotas) {
		return nil
	}
	for _, m := range r.c.masters() {
		var store metatest.Mem
		_, _, err := kv.Read(mount(m.disks), m.masterDir()+"/"+master.StoreDir, func(k, value []byte) error {
			switch key.KindOf(k) {
			case key.KindUsage, key.KindInode, key.KindTrashed, key.KindOwnerTable, key.KindOwnerUsage, key.KindOwnerWork:
				store.Set(slices.Clone(k), slices.Clone(value))
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("read the store of %s: %w", m.name, err)
		}
		if problems := ownertest.Check(&store); len(problems) > 0 {
			return fmt.Errorf("the user and group quotas of %s are wrong: %q", m.name, problems[:min(len(problems), errorsShown)])
		}
	}
	return nil
}
