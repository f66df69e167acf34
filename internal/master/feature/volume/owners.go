package volume

import (
	"cmp"

	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ownersBatch is the number of inodes that one commit counts for a volume. Each can change two small records.
const ownersBatch = 512

// countOwners returns the step that counts existing files for user and group quotas.
func countOwners(l leader.Leader) leader.Step {
	return leader.Batches(l, key.KindOwnerWork, "usage of users and groups counted", func(tx meta.Tx, env *meta.Env) (bool, error) {
		return namespace.CountOwners(tx, cmp.Or(env.StepsMax, ownersBatch))
	})
}

func setOwnerQuotaEvent(tx meta.Tx, m *wire.SetOwnerQuota) wire.Event {
	var d audit.Details
	d.Addf(true, "%s", m.Owner)
	d.Addf(m.Set&wire.QuotaBytes != 0, "bytes %d", m.Bytes)
	d.Addf(m.Set&wire.QuotaInodes != 0, "inodes %d", m.Inodes)
	return d.Event(wire.EventQuota, namespace.FullPath(tx, m.Root), audit.Verb(m.Set == wire.QuotaRemove, "removed"))
}
