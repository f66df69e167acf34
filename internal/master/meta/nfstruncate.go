package meta

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A truncation completes once its layer change is logged, even if the NFS gateway that asked for it has lost the client.
// The next gateway must therefore not repeat it (I-3).

// BeginLayerChange is namespace.BeginLayerChange. For the truncation of an NFS client, it also stores the progress record.
func BeginLayerChange(tx Tx, n *NeedLayerChange) error {
	if err := namespace.BeginLayerChange(tx, n); err != nil || !truncatesForNFSClient(n) {
		return err
	}
	t := NFSClients(tx)
	if _, err := t.Hosted(n.Op.Session, n.Op.For.ClientEpoch); err != nil {
		return err
	}
	return putProgress(t, &n.Op.For, nil)
}

// FinishLayerChange is Namespace.FinishLayerChange. If an NFS client's truncation is still pending, because its gateway has lost the
// client, it first applies the whole request, which may set other attributes too. env.LayerChangeDone must include the layer change.
func FinishLayerChange(tx Tx, env *Env, n *NeedLayerChange) error {
	if truncatesForNFSClient(n) && namespace.LayerChangeIsPending(tx, n.Layer) {
		_, _, _ = evaluateBody(tx, env, n.Op) // a refused request writes nothing, and the size is set below
	}
	return Namespace.FinishLayerChange(tx, env.Timestamp(), n.Layer)
}

// truncatesForNFSClient reports whether a layer change is the truncation of a request with a progress record.
func truncatesForNFSClient(n *NeedLayerChange) bool {
	if n.Op == nil || len(n.Op.For.Value) == 0 || n.Freeze {
		return false
	}
	m, ok := n.Op.Body.(*wire.SetAttr)
	return ok && m.Valid&wire.SetSize != 0 && m.Size == n.Size
}
