package object

import (
	"context"

	"github.com/ashlarfs/ashlar"
)

// SyncWritten is Sync for only the groups in which ref.Unsynced has seen a write since their last sync.
func (s *Store) SyncWritten(ctx context.Context, ref *Ref) error {
	return s.SyncGroups(ctx, ref, ref.Unsynced.written())
}

// written returns the groups with writes that no sync has covered.
func (u *Unsynced) written() (out []ashlar.PGID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, g := range u.groups {
		if g.epoch != 0 {
			out = append(out, g.id)
		}
	}
	return out
}
