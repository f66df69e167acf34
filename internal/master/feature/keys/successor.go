package keys

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// getSuccessorKey serves wire.GetSuccessorKey.
func (f *Manager) getSuccessorKey(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
	if err := f.ensureAuthority(ctx); err != nil {
		return nil, err
	}
	text, err := f.trusted.Load().authority.SuccessorKey()
	if err != nil {
		return nil, err
	}
	return &wire.Secret{Secret: text}, f.l.Confirm(ctx)
}

// importKey serves wire.ImportKey.
func (f *Manager) importKey(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	k := wire.Key{Principal: r.Msg.(*wire.ImportKey).Principal, Created: f.term.ClusterTime(), By: r.Peer.Principal.String()}
	if h := &k.Principal; h.Kind != wire.PrincipalKey || h.ID == 0 || !config.ValidName(h.Name) {
		return nil, ashlar.E("import key", ashlar.Invalid, h.Name, errors.New("only a client key with an ID and a valid name can be imported"))
	}
	return nil, f.changeTrust(ctx, r, func(tx meta.Tx, _ *authority.State) (*wire.Event, error) {
		if changed, err := authority.Add(tx, &k); !changed {
			return nil, err
		}
		return keyEvent(&k.Principal, "imported"), nil
	})
}
