package chunkserver

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// hidden tells the member of layers over others again if that is not as it was told. Of a file
// that was cut before it knew what lies under its layer, it could not hide that.
func (c *catchup) hidden(told []wire.Stacked) error {
	same := make(map[wire.Stacked]bool, len(told))
	for _, e := range told {
		same[e] = true
	}
	now := slices.DeleteFunc(c.t.d.store.Stacks(c.t.group), func(e wire.Stacked) bool { return same[e] })
	for page := range slices.Chunk(now, wire.GensMax) {
		m := &wire.Catchup{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass, Stacks: page}
		if err := c.call(m, &wire.CatchupReply{}); err != nil {
			return err
		}
	}
	return nil
}

// completed sends again what was written in this epoch to layers over others.
// While the member lacked those it could not complete a block that was written in
// part. Now it has them: what is written from now on is right there.
func (c *catchup) completed() error {
	d := c.t.d.store
	if len(d.Stacks(c.t.group)) == 0 {
		return nil
	}
	for from := (wire.ChunkKey{}); ; {
		keys, err := d.Keys(c.t.group, from, listPage)
		if err != nil {
			return err
		}
		for _, ck := range keys {
			if e, _ := d.Stacked(c.t.group, ck.Layer); e.Parent == 0 {
				continue
			}
			k := chunkstore.Key{Group: c.t.group, Layer: ck.Layer, Index: ck.Index}
			if err := c.resend(k); err != nil {
				return err
			}
		}
		if len(keys) < listPage {
			return nil
		}
		from = keys[len(keys)-1]
		from.Index++
	}
}

// resend sends what changed of a chunk in this epoch.
func (c *catchup) resend(k chunkstore.Key) error {
	info, ok, err := c.t.d.store.Info(k)
	switch {
	case err != nil || !ok:
		return err
	case !info.Damaged && info.ChangedEpoch < c.epoch, info.Damaged && slices.Contains(c.sentAsLost, k):
		return nil
	case info.Damaged: // the next attempt repairs it or copies it as damaged
		c.from, c.copied = wire.ChunkKey{Layer: k.Layer, Index: k.Index}, 0
	}
	regions, err := c.t.d.store.ChangedRegions(k, c.epoch-1)
	if err != nil {
		return err
	}
	for _, r := range regions {
		for off, n := r.Off, uint32(0); off < r.Off+r.Len; off += n {
			n = min(r.Off+r.Len-off, copyUnit)
			if err := c.t.l.s.spend(c.ctx, c.pool, int(n)); err != nil {
				return err
			}
			if _, err := c.copyRange(k, off, n, 0); err != nil {
				return err
			}
		}
	}
	return nil
}
