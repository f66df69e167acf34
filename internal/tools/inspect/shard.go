package inspect

import (
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

func readShard(x *file, r *Report) {
	e, ok := shardstore.ParsePath(x.name)
	if !ok {
		r.fail(errors.New("a shard can be verified only under its original name, in its two parent directories"))
		return
	}
	r.field("stripe", "%v", e.Stripe)
	r.field("position", "%d of the code %v", e.Position, e.Stripe.Code)
	r.field("size", "%d", e.Stripe.ShardSize)
	if e.RetiredAt != 0 {
		r.field("retired", "%s", time.Unix(e.RetiredAt, 0).UTC().Format(time.RFC3339))
	}
	head := make([]byte, header.Size)
	if n, _ := x.f.ReadAt(head, 0); n == len(head) {
		r.headerCluster(head)
	}
	sh := shardstore.NewShard(x.f, e)
	info, err := sh.Info()
	if err != nil {
		r.fail(err)
	} else {
		r.field("chunk", "layer %x, index %d", uint64(info.Chunk.Layer), info.Chunk.Index)
		r.field("owner", "inode %x, %q", uint64(info.Origin.Owner), info.Origin.Hint)
	}
	if err != nil && ashlar.KindOf(err) != ashlar.Corrupt {
		return
	}
	switch damaged, err := sh.Verify(func() error { return nil }); {
	case err != nil:
		r.fail(err)
	case damaged > 0:
		r.damage("%d pages of the file are damaged", damaged)
	}
}

func readScrubCursor(x *file, r *Report) {
	id, err := shardstore.ReadCursorFile(x.b, x.name)
	if err != nil {
		r.fail(err)
		return
	}
	r.headerCluster(x.b)
	r.field("last verified", "%v", id)
}
