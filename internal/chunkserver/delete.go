package chunkserver

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleDeleteLayers makes a step of the deletion of layers. It holds only a few layers at a time, so
// that the group's other clients do not wait.
func (s *Server) handleDeleteLayers(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.DeleteLayers)
	remove := func(t *replica) error { return t.deleteLayers(m.Layers) }
	return s.runCommand(ctx, command{m, m.Disk, m.Group, m.Epoch, m.Term}, remove, func(ctx context.Context, t *replica) (wire.Message, error) {
		if err := t.layers.reserveDeleted(m.Layers); err != nil {
			return nil, err
		}
		for layers := range slices.Chunk(m.Layers, spansMax) {
			local := func() error {
				t.layers.noteDeleted(layers)
				defer t.layers.setDeleting(layers, true) // a member may need more steps
				return t.deleteLayers(layers)
			}
			remote := func(d ashlar.DiskID) wire.Message {
				c := *m
				c.Disk, c.Layers = d, layers
				return &c
			}
			if err := t.onAll(ctx, m.Epoch, layerSpans(layers...), nil, local, remote); err != nil {
				return nil, err
			}
			t.layers.setDeleting(layers, false)
		}
		return nil, nil
	})
}

// deleteLayers makes a step of a deletion on this disk.
func (t *replica) deleteLayers(layers []ashlar.LayerID) error {
	err := t.d.store.DeleteLayers(t.group, layers, removalTime)
	if err == nil {
		t.target.forgetLayers(layers)
		t.postponed.forgetLayers(layers)
	}
	for _, l := range layers {
		t.merger.taken.Delete(l)
		t.layers.truncating.Delete(l)
	}
	t.layers.setDeleting(layers, err != nil)
	return err
}
