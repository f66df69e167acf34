package shardset

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Requests returns the kinds that Serve handles.
func Requests() []wire.Kind {
	return []wire.Kind{
		(*wire.WriteShard)(nil).Kind(), (*wire.SealShard)(nil).Kind(), (*wire.ReadShard)(nil).Kind(), (*wire.DescribeShard)(nil).Kind(),
		(*wire.CheckShard)(nil).Kind(), (*wire.VerifyShard)(nil).Kind(), (*wire.ListShards)(nil).Kind(), (*wire.ChangeShards)(nil).Kind(),
	}
}

// Serve answers a request of another node. buffer allocates the payload of the reply.
func (n *Node) Serve(ctx context.Context, request wire.Message, buffer func(n int) []byte) (wire.Message, error) {
	var (
		id     ashlar.DiskID
		handle func(*disk) (wire.Message, error)
	)
	switch m := request.(type) {
	case *wire.WriteShard:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return nil, d.uploads.write(ctx, m) }
	case *wire.SealShard:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return nil, d.uploads.seal(ctx, m) }
	case *wire.ReadShard:
		if m.Len == 0 || m.Len > wire.PayloadMax {
			return nil, ashlar.E("read shard", ashlar.Invalid, m.Stripe.String(), fmt.Errorf("a request cannot read %d bytes", m.Len))
		}
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return d.read(m, buffer(int(m.Len))) }
	case *wire.DescribeShard:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return d.describe(m.ShardAddr) }
	case *wire.CheckShard:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return nil, d.check(m.ShardAddr) }
	case *wire.VerifyShard:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return nil, d.verifyForRelease(ctx, m.ShardAddr) }
	case *wire.ListShards:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) { return d.list(ctx, m) }
	case *wire.ChangeShards:
		id, handle = m.Disk, func(d *disk) (wire.Message, error) {
			return nil, d.store.Change(m.Action, m.Stripes, n.cfg.Clock.Wall()/1e9)
		}
	}
	d := n.local[id]
	if d == nil || !d.awaitRecovery(ctx) {
		return nil, errOutOfService(id)
	}
	reply, err := handle(d)
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// open opens a shard. If it is missing, the disk compares its list soon.
func (d *disk) open(a wire.ShardAddr) (*shardstore.Shard, error) {
	sh, err := d.store.Open(a.Stripe, a.Position)
	if errors.Is(err, ashlar.NotExist) {
		d.noteMissing(a)
	}
	return sh, err
}

func (d *disk) read(m *wire.ReadShard, buf []byte) (*wire.ShardData, error) {
	if !m.Repair {
		defer d.ServeClient()()
	}
	sh, err := d.open(m.ShardAddr)
	if err != nil {
		return nil, err
	}
	defer sh.Close()
	data, err := sh.Read(m.Off, buf)
	if err == nil && len(data.Bad) > 0 {
		d.noteDamage(sh.ShardEntry)
	}
	return data, err
}

func (d *disk) describe(a wire.ShardAddr) (*wire.ShardInfo, error) {
	sh, err := d.open(a)
	if err != nil {
		return nil, err
	}
	defer sh.Close()
	info, err := sh.Info()
	if errors.Is(err, ashlar.Corrupt) {
		d.noteDamage(sh.ShardEntry)
	}
	return info, err
}

func (d *disk) check(a wire.ShardAddr) error {
	sh, err := d.open(a)
	if err != nil {
		return err
	}
	defer sh.Close()
	if sh.RetiredAt != 0 {
		return ashlar.E("check shard", ashlar.NotExist, a.Stripe.String(), errors.New("the shard is retired"))
	}
	if d.hasLostPages(sh.ShardEntry) {
		return ashlar.E("check shard", ashlar.NotExist, a.Stripe.String(), errors.New("parts of the shard are lost"))
	}
	return nil
}

func (d *disk) list(ctx context.Context, m *wire.ListShards) (*wire.ShardList, error) {
	q := shardstore.Query{Group: m.Group, After: m.After, Limit: int(min(max(1, m.Limit), wire.StripeListMax))}
	q.Match = func(s shardstore.Slot) bool { return s.Set == m.Set || m.Set == 0 && s.Pool == m.Pool }
	if m.Set != 0 {
		if err := d.uploads.fence(ctx, m.Set, m.Epoch); err != nil {
			return nil, err
		}
	}
	entries, more, err := d.store.List(q)
	for i := 0; i < len(entries) && m.Set == 0; i++ { // for the group's primary
		entries[i].Partial = d.hasLostPages(entries[i])
	}
	return &wire.ShardList{Shards: entries, More: more, ShortOfSpace: d.isShortOfSpace()}, err
}
