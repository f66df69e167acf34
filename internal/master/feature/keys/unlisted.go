package keys

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Admit records the key of a request if a restore has lost its record. It fails if the key is revoked
// by that. A restore ends all sessions, so every client passes here before it can use a quick path.
func (f *Manager) Admit(ctx context.Context, r *rpc.Request) error {
	h := &r.Peer.Principal
	if h.Kind != wire.PrincipalKey && h.Kind != wire.PrincipalNode {
		return nil
	}
	if _, done := f.listedKeys.Load(h.ID); done {
		return nil
	}
	unlisted := false
	err := f.l.Read(func(tx meta.Tx) error {
		if _, listed := tx.Get(key.Principal(uint64(h.ID))); !listed {
			_, unlisted = tx.Get(key.Restore())
		}
		return nil
	})
	if err == nil && unlisted {
		err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
			adopted, revoked, err := authority.Adopt(tx, f.term.ClusterTime(), h)
			if err != nil || !adopted {
				return "", err
			}
			e := keyEvent(h, "listed again after a metadata restore")
			if revoked {
				e = keyEvent(h, "revoked as unlisted")
			}
			return e.Subject + " " + e.What, f.term.Events(tx, r.Peer).Add(*e)
		})
	}
	if err == nil { // this request or another may have just revoked the key
		err = f.checkPeer(r.Peer)
	}
	if err == nil {
		f.listedKeys.Store(h.ID, true)
	}
	return err
}
