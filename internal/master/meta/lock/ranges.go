package lock

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ranges is the record of what an owner has locked of an inode (L-2).
type ranges struct {
	List wire.LockRanges
}

func (r *ranges) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.List.Fields(c)
}
