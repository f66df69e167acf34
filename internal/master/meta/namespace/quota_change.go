package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// QuotaChange says that a path has lost its quota as a side effect of an operation.
type QuotaChange struct {
	Path   string // as in FullPath
	Limits Usage
	// MovedTo is the new path of a renamed directory. It is empty if the quota was deleted.
	MovedTo string
	// WithVolume is set if the whole volume was deleted.
	WithVolume bool
	UID        uint32 // of the user who ran the operation

	renamed ashlar.Inode
}

// QuotaLog records such changes in the transaction of their operation.
type QuotaLog interface {
	// QuotasChanged fails only if a record is damaged. by is nil for an administrator.
	QuotasChanged(tx key.Tx, session ashlar.SessionID, by *wire.Principal, changes []QuotaChange) error
}

// noteQuota notes the quota of a directory that is about to be removed or renamed, if it has one.
// The directory must still have its old name.
func (dq directoryQuotas) noteQuota(i *Inode, renamed bool) {
	dq.op.UseVolumeOf(i)
	a := dq.quotaOf(i)
	if a == nil {
		return
	}
	c := QuotaChange{Path: FullPath(dq.op.Tx, a.Dir), Limits: a.Usage, UID: dq.op.Cred.UID}
	if renamed {
		c.renamed = a.Dir
	}
	dq.op.quotaChanges = append(dq.op.quotaChanges, c)
}

// noteVolumeQuotas notes all quotas of a volume that is about to be deleted.
func (dq directoryQuotas) noteVolumeQuotas(root *Inode, v *Volume) {
	dq.op.UseVolumeOf(root)
	var quotas []Quota
	if a := dq.op.account(0); a != nil && a.BytesLimit|a.InodesLimit != 0 {
		quotas = append(quotas, Quota{Usage: a.Usage, Dir: v.Root})
	}
	lo, hi := key.Range(dq.op.partition, key.KindQuota)
	dq.op.Tx.Scan(lo, hi, func(_, value []byte) bool {
		var q Quota // a damaged record must not prevent the deletion
		if key.Decode(value, &q) == nil && q.Volume == root.Volume && q.Dir != 0 {
			quotas = append(quotas, q)
		}
		return true
	})
	for _, q := range quotas {
		if path := FullPath(dq.op.Tx, q.Dir); path != "" { // otherwise it was noted when its directory was removed
			dq.op.quotaChanges = append(dq.op.quotaChanges, QuotaChange{Path: path, Limits: q.Usage, WithVolume: true})
		}
	}
}

// resolveMovedQuotas fills in the new paths of the directories that a rename has just moved.
func (dq directoryQuotas) resolveMovedQuotas() {
	for n := range dq.op.quotaChanges {
		if c := &dq.op.quotaChanges[n]; c.renamed != 0 {
			c.MovedTo, c.renamed = FullPath(dq.op.Tx, c.renamed), 0
		}
	}
}

// logQuotaChanges passes the noted changes to Env.Quotas.
func (dq directoryQuotas) logQuotaChanges() error {
	if len(dq.op.quotaChanges) == 0 || dq.op.Env.Quotas == nil {
		return nil
	}
	return dq.op.Env.Quotas.QuotasChanged(dq.op.Tx, dq.op.Session, dq.op.By, dq.op.quotaChanges)
}
