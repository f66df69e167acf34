package damage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// salvager identifies the client that runs a salvage.
type salvager struct {
	name        string
	incarnation ashlar.Incarnation
}

// salvageFiles serves wire.SalvageFiles. The chunkservers report each salvaged block as ambiguous
// before it becomes readable. Only the first step of a salvage is an event.
func (f *tracker) salvageFiles(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	files, by := r.Msg.(*wire.SalvageFiles).Inodes, salvager{r.Peer.Name, r.Peer.Incarnation}
	f.mu.Lock()
	continued := slices.Equal(f.salvaging[by], files)
	delete(f.salvaging, by)
	f.mu.Unlock()
	layers, err := leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (map[ashlar.NodeID][]ashlar.LayerID, error) {
		return f.unreadableLayers(tx, files)
	})
	if err != nil || len(layers) == 0 {
		return &wire.Salvaged{}, err
	}
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	disks, err := salvageSources(v)
	if err != nil {
		return nil, err
	}
	if !continued {
		if err := f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
			e := wire.Event{Kind: wire.EventLoss, Subject: "unreadable blocks", What: fmt.Sprintf("accepted: salvage of %d files", len(files))}
			return "salvage of unreadable blocks", f.term.Events(tx, r.Peer).Add(e)
		}); err != nil {
			return nil, err
		}
	}
	total := new(wire.Salvaged)
	for _, node := range slices.Sorted(maps.Keys(layers)) {
		var step wire.Salvaged
		if err := f.l.Call(ctx, v.Nodes[node].Addr, &wire.SalvageLayers{Layers: layers[node], Disks: disks}, &step); err != nil {
			step.Cause = wire.Clip(fmt.Sprintf("node %s: %v", v.Nodes[node].Name, err), wire.StallCauseMax)
		}
		total.Blocks, total.Cause = total.Blocks+step.Blocks, cmp.Or(total.Cause, step.Cause)
		if total.More = step.More; total.More {
			f.mu.Lock()
			f.salvaging[by] = slices.Clone(files)
			f.mu.Unlock()
			break
		}
	}
	return total, nil
}

// unreadableLayers returns the layers of some files that have unreadable blocks, by the node that reports them.
func (f *tracker) unreadableLayers(tx meta.Tx, files []ashlar.Inode) (map[ashlar.NodeID][]ashlar.LayerID, error) {
	layers := map[ashlar.NodeID][]ashlar.LayerID{}
	for _, r := range f.currentReports() {
		node, err := f.l.Chunkserver(r.Session)
		if err != nil {
			return nil, err
		}
		for _, layer := range r.Unreadable {
			owners, _, err := f.owners(tx, layer.Layer, layer.Owner)
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(owners, func(ino ashlar.Inode) bool { return slices.Contains(files, ino) }) {
				layers[node] = append(layers[node], layer.Layer)
			}
		}
	}
	return layers, nil
}

// salvageSources returns all disks, or fails if one is out of service. Any disk may keep a replaced replica
// with the last copy of a block, and only that disk has a record of it (I-16).
func salvageSources(v *placement.View) (disks []wire.DiskAddr, err error) {
	for _, id := range v.DiskIDs() {
		if !v.Serves(id) {
			return nil, ashlar.E("salvage", ashlar.Conflict, "unreadable blocks", fmt.Errorf("disk %[1]d is out of service, and may have an intact copy; "+
				"bring it back; only if it is permanently lost: ashlar disk remove %[1]d --force", id))
		}
		disks = append(disks, wire.DiskAddr{Disk: id, Addr: v.Nodes[v.Disks[id].Node].Addr})
	}
	return disks, nil
}
