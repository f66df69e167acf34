package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A primary with a rebuilt catalog cannot tell whether it has lost chunks. A replica that was out of sync
// then may have their last copy, and is uncompared until its chunks were listed. Merges wait for it, because
// that comparison goes by layer. A resynchronization passes the list on (I-16).

// noteUncompared lists the members that are out of sync during the recovery of a rebuilt catalog.
func noteUncompared(t *replica, e ashlar.Epoch) error {
	if !t.d.store.InventoryRebuilt(t.group) {
		return nil
	}
	disks := slices.Concat(t.others(e, ashlar.Offline), t.others(e, ashlar.Syncing))
	return t.guarded(e, func() error { return chunkstore.SetUncompared(t.d.store, t.group, true, disks...) })
}

// forgetInSync takes the in-sync members off the list. Their resynchronization has compared them.
func forgetInSync(store *chunkstore.Disk, cfg *ashlar.Group) error {
	var disks []ashlar.DiskID
	for _, m := range cfg.Members {
		if m.State == ashlar.InSync {
			disks = append(disks, m.Disk)
		}
	}
	return chunkstore.SetUncompared(store, cfg.ID, false, disks...)
}

// forgetGone takes the disks off the list that an administrator has removed, or that have deleted their replica.
// A disk whose state is unknown stays listed.
func forgetGone(t *replica, e ashlar.Epoch) {
	ctx, cluster := t.localJob(e), repairCluster{t, e}
	var found wire.RemovedDisks
	disks := chunkstore.Uncompared(t.d.store, t.group)
	if len(disks) == 0 || cluster.AskLeader(ctx, &wire.FindRemovedDisks{Disks: disks}, &found) != nil {
		return
	}
	gone := found.Disks
	for _, d := range found.Online {
		var page wire.ChunkKeysReply
		replaced := repair.Peer{Member: ashlar.Member{Disk: d.Disk, Addr: d.Addr}, Replaced: true}
		if t.memberOn(d.Disk).Disk == 0 && cluster.Ask(ctx, replaced, &wire.ChunkKeys{Disk: d.Disk, Group: t.group}, &page) == nil && len(page.Chunks) == 0 {
			gone = append(gone, d.Disk)
		}
	}
	_ = setCompared(t, e, gone...) // later requests report a failed disk
}

func setCompared(t *replica, e ashlar.Epoch, disks ...ashlar.DiskID) error {
	return t.guarded(e, func() error { return chunkstore.SetUncompared(t.d.store, t.group, false, disks...) })
}

// awaitUncompared fails while a merge must wait for a disk.
func awaitUncompared(t *replica, e ashlar.Epoch) error {
	forgetGone(t, e)
	disks := chunkstore.Uncompared(t.d.store, t.group)
	if len(disks) == 0 {
		return nil
	}
	cause := fmt.Errorf("a chunk catalog was rebuilt without disk %d, which may have the last copy of some data; bring that disk back, or remove it"+
		" from the cluster", disks[0])
	if t.merger.warnedIn.Swap(uint64(e)) != uint64(e) {
		t.l.s.log.Warn("cannot merge the data of a deleted snapshot, so its space is not freed yet", "group", t.group, "err", cause)
	}
	return ashlar.E("merge", ashlar.Other, t.subject(), cause) // the leader would not report a temporary error in the status
}

// sendUncompared passes the list on to the member of a resynchronization.
func sendUncompared(c *resyncLink) error {
	store, g := c.t.d.store, c.t.group
	disks := slices.DeleteFunc(chunkstore.Uncompared(store, g), func(d ashlar.DiskID) bool { return d == c.member })
	if len(disks) == 0 {
		return nil
	}
	m := &wire.InheritRebuild{Attempt: c.attempt(), RebuiltIn: chunkstore.LastRebuild(store, g), Uncompared: disks[:min(len(disks), wire.AwaitedMax)]}
	if err := c.call(m, nil); !errors.Is(err, ashlar.Unsupported) {
		return err
	}
	return nil
}

func (s *Server) handleInheritRebuild(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.InheritRebuild)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		return nil, t.target.inPass(m.Epoch, m.Pass, func() error {
			return cmp.Or(chunkstore.InheritRebuild(t.d.store, t.group, m.RebuiltIn), chunkstore.SetUncompared(t.d.store, t.group, true, m.Uncompared...))
		})
	})
}
