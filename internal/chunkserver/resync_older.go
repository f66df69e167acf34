package chunkserver

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has both sides of the steps of a resync that are used only if the primary or the
// member runs a release before 0.9.0.

// compareByLists goes through all chunks of the group, a page at a time.
func (c *resync) compareByLists(need *needs) error {
	for more := true; more; {
		keys, missing, err := c.list(c.copier.from)
		if err == nil {
			err = c.sendChunks(keys, missing, need)
		}
		if err != nil {
			return err
		}
		more = len(keys) == listPage
	}
	return nil
}

// list has the member drop the chunks of a page that are not here. No write
// is in flight meanwhile, so that none makes a chunk that the list lacks.
func (c *resync) list(from wire.ChunkKey) (keys []wire.ChunkKey, missing map[wire.ChunkKey]bool, err error) {
	t := c.t
	if _, err := t.d.store.Keys(t.group, from, listPage); err != nil { // into the cache, while no client waits
		return nil, nil, err
	}
	all := &replication.Span{Scope: replication.ScopeGroup}
	if err := t.lock(c.ctx, c.epoch, all); err != nil {
		return nil, nil, err
	}
	defer t.unlock(all)
	if keys, err = t.d.store.Keys(t.group, from, listPage); err != nil {
		return nil, nil, err
	}
	m := &wire.ChunkList{Disk: c.member, Group: t.group, Epoch: c.epoch, Pass: c.pass, From: from, Chunks: keys}
	if len(keys) == listPage {
		m.To = keyAfter(keys[len(keys)-1])
	}
	var rep wire.ChunkListReply
	if err := c.call(m, &rep); err != nil {
		return nil, nil, err
	}
	return keys, setOf(rep.Missing), nil
}

// handleChunkList deletes the chunks in a part of the group that the primary
// does not have, and names those that are missing here.
func (s *Server) handleChunkList(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkList)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	rep := &wire.ChunkListReply{}
	if err := t.target.inPass(m.Epoch, m.Pass, func() error { return t.target.matchList(m, rep) }); err != nil {
		return nil, err
	}
	return rep, nil
}

func (x *resyncTarget) matchList(m *wire.ChunkList, rep *wire.ChunkListReply) error {
	t, want := x.t, setOf(m.Chunks)
	from := m.From
	for {
		keys, err := t.d.store.Keys(m.Group, from, listPage)
		if err != nil {
			return err
		}
		var extra []wire.ChunkKey
		for _, k := range keys {
			if m.To.Layer != 0 && !keyLess(k, m.To) {
				keys = nil
				break
			}
			if want[k] {
				delete(want, k)
				continue
			}
			extra = append(extra, k)
		}
		if err := x.removeChunks(m.Epoch, extra); err != nil {
			return err
		}
		if len(keys) < listPage {
			break
		}
		from = keyAfter(keys[len(keys)-1])
	}
	for k := range want {
		rep.Missing = append(rep.Missing, k)
	}
	sortKeys(rep.Missing)
	return nil
}

// dropDeletedStacks is dropDeleted for a member that can list only its stack records.
func (c *layerSender) dropDeletedStacks() error {
	for q := (&wire.ListStacks{Disk: c.member, Group: c.t.group, Epoch: c.epoch}); ; {
		var page wire.LayerPage
		if err := c.call(q, &page); ashlar.KindOf(err) == ashlar.Unsupported {
			return nil // a member before 0.8.0 keeps them
		} else if err != nil {
			return err
		}
		layers := make([]ashlar.LayerID, len(page.Stacks))
		for i, e := range page.Stacks {
			layers[i], q.After = e.Layer, e.Layer
		}
		err := c.dropLayers(layers, func(deleted []ashlar.LayerID) wire.Message {
			return &wire.DeleteLayers{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Layers: deleted}
		})
		if err != nil || len(page.Stacks) < wire.LayerPageMax {
			return err
		}
	}
}

// handleListStacks returns a page of a member's stack records to its primary.
func (s *Server) handleListStacks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListStacks)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	page := new(wire.LayerPage)
	for rec := range t.inventory.layerRecords(wire.LayerRange{First: m.After, Last: allLayers.Last}) {
		if rec.Stack.Layer > m.After {
			page.Stacks = append(page.Stacks, rec.Stack)
		}
		if len(page.Stacks) == wire.LayerPageMax {
			break
		}
	}
	return page, nil
}
