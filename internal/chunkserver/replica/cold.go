package replica

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Release makes blocks cold on all replicas, as far as they still have the named versions (I-18). After an
// error, some replicas may reference the stripes. The name of a later stripe must sort higher.
func (r *Replica) Release(epoch ashlar.Epoch, releases []extent.Release) error {
	if err := extent.CheckReleases(releases); err != nil || len(releases) == 0 {
		return err
	}
	op := &protocol.Op{Releases: releases}
	return r.serve(epoch, &protocol.Lock{Spans: op.Spans()}, func(t *term) error { return t.replicate(op) })
}

// Stripes returns the stripes that any replica references, in ascending order. All others may be deleted, unless
// a later Release names them. It fails with Busy unless all replicas are in sync, and all replaced disks were searched.
func (r *Replica) Stripes(epoch ashlar.Epoch) (stripes []string, err error) {
	err = r.serve(epoch, &protocol.Lock{Spans: []extent.Span{protocol.StripesSpan}}, func(t *term) error {
		if t.config.Count(ashlar.InSync) < len(t.config.Members) || len(t.Host.Replaced()) > 0 {
			return fmt.Errorf("%w: a replica is not in sync, or a replaced disk still has its data", ashlar.Busy)
		}
		for _, p := range t.currentPeers() {
			reply, err := t.call(p, &protocol.Stripes{Link: p.link})
			if err != nil {
				return err
			}
			stripes = append(stripes, reply.Stripes...)
		}
		return nil
	})
	slices.Sort(stripes)
	return slices.Compact(stripes), err
}
