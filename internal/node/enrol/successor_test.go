package enrol

import (
	"context"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// keyList is a leader that has recorded some keys.
type keyList []wire.Key

func (l keyList) Call(_ context.Context, req, reply wire.Message) error {
	for _, k := range l {
		if k.Principal.ID == req.(*wire.ListKeys).After+1 {
			reply.(*wire.Keys).Keys = []wire.Key{k}
		}
	}
	return nil
}

func TestOnlyARecordedClientKeyOfAPredecessorIsIdentified(t *testing.T) {
	old, secret, docs := trusttest.New(t, nil), []byte("the new cluster's secret"), new(documenttest.Memory)
	successorKey, err := old.Authority().SuccessorKey()
	if err = errors.Join(err, state.AddSuccessorKey(t.Context(), docs, secret, 1, successorKey)); err != nil {
		t.Fatal(err)
	}
	imported, node, foreign := old.Key("web", wire.Rights{Admin: true}), old.Node("n1"), trusttest.New(t, nil).Key("web", wire.Rights{})
	var keys keyList
	for _, r := range []*trust.KeyRing{imported, node, foreign} {
		keys = append(keys, wire.Key{Principal: wire.Principal{Kind: wire.PrincipalKey, ID: r.Credential().Principal.ID, Name: "web", Rights: wire.Rights{ReadOnly: true}}})
	}
	identify := func(r *trust.KeyRing) (wire.Principal, error) {
		return IdentifyPredecessorKey(r.Certificate().Certificate[0], secret, keys, docs)
	}
	if h, err := identify(imported); err != nil || h.ID != keys[0].Principal.ID || h.Admin || !h.ReadOnly {
		t.Errorf("the imported key is %+v: %v", h, err)
	}
	for name, r := range map[string]*trust.KeyRing{"a node": node, "another CA's key": foreign, "an unrecorded key": old.Key("late", wire.Rights{})} {
		if _, err := identify(r); !errors.Is(err, ashlar.Auth) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
