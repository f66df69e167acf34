package metrics

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ownerQuotas adds the users and groups of a volume that have a limit.
func (c *Config) ownerQuotas(ctx context.Context, s *scrape, v *wire.VolumeStatus) error {
	for m := (&wire.GetOwnerQuotas{Inode: ashlar.Inode(v.Root), All: true}); ; {
		var r wire.OwnerQuotas
		if err := c.Leader(ctx, m, &r); err != nil {
			return err
		}
		for _, q := range r.List {
			if q.Owner.Default || q.BytesLimit|q.InodesLimit == 0 {
				continue
			}
			labels := []string{v.Name, q.Owner.Type(), fmt.Sprint(q.Owner.ID)}
			s.count(ownerBytes, q.Bytes, labels...)
			s.count(ownerInodes, q.Inodes, labels...)
			if q.BytesLimit > 0 {
				s.count(ownerBytesMax, q.BytesLimit, labels...)
			}
			if q.InodesLimit > 0 {
				s.count(ownerInodesMax, q.InodesLimit, labels...)
			}
		}
		if m.From = r.Next; !r.More {
			return nil
		}
	}
}
