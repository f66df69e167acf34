package master

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// If a restore misses that the disks are newer, a deleted file keeps its size and reads as zeros.
func TestARestoreNoticesNewerDisksAfterAnyNumberOfElections(t *testing.T) {
	t.Parallel()
	const term, index, nonce = 3, 440, 7
	for name, c := range map[string]struct {
		disk   wire.Position
		behind bool
	}{
		"no position":    {wire.Position{}, false},
		"last entry":     {wire.Position{Term: term, Index: index, Nonce: nonce}, false},
		"next entry":     {wire.Position{Term: term, Index: index + 1, Nonce: nonce}, true},
		"one election":   {wire.Position{Term: term + 1, Index: 2 * index, Nonce: nonce + 1}, true},
		"two elections":  {wire.Position{Term: term + 2, Index: 2 * index, Nonce: nonce + 2}, true},
		"many elections": {wire.Position{Term: term + 50, Index: 2 * index, Nonce: nonce + 3}, true},
	} {
		store, err := kv.Open(kv.Options{Dir: "staging", InMemory: true})
		if err != nil {
			t.Fatal(err)
		}
		node := &reachedNode{NodeContents: wire.NodeContents{Disks: []wire.DiskContents{{Position: c.disk}}}}
		r := &reconciliation{tx: newStagedTx(t.Context(), store), oldIndex: index, nodes: []*reachedNode{node}}
		meta.InitCluster(r.tx, &meta.Cluster{})
		key.Store(r.tx, key.Term(term), &termRecord{Start: 1, Nonce: nonce})
		if err := errors.Join(r.beginHistory(), store.Close()); err != nil || r.behind != c.behind {
			t.Errorf("%s: behind is %v, want %v: %v", name, r.behind, c.behind, err)
		}
	}
}
