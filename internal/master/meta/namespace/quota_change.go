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
	QuotasChanged(tx key.Tx, session ashlar.SessionID, by *wire.Holder, changes []QuotaChange) error
}

// noteQuota notes the quota of a directory that is about to be removed or renamed, if it has one.
// The directory must still have its old name.
func (o quotaOp) noteQuota(i *Inode, renamed bool) {
	o.in(i)
	a := o.heads(i)
	if a == nil {
		return
	}
	c := QuotaChange{Path: FullPath(o.tx, a.Dir), Limits: a.Usage, UID: o.cred.UID}
	if renamed {
		c.renamed = a.Dir
	}
	o.quotaChanges = append(o.quotaChanges, c)
}

// noteVolumeQuotas notes all quotas of a volume that is about to be deleted.
func (o quotaOp) noteVolumeQuotas(root *Inode, v *Volume) {
	o.in(root)
	var quotas []Quota
	if a := o.account(0); a != nil && a.BytesLimit|a.InodesLimit != 0 {
		quotas = append(quotas, Quota{Usage: a.Usage, Dir: v.Root})
	}
	lo, hi := key.Range(o.partition, key.KindQuota)
	o.tx.Scan(lo, hi, func(_, value []byte) bool {
		var q Quota // a damaged record must not prevent the deletion
		if key.Decode(value, &q) == nil && q.Volume == root.Volume && q.Dir != 0 {
			quotas = append(quotas, q)
		}
		return true
	})
	for _, q := range quotas {
		if path := FullPath(o.tx, q.Dir); path != "" { // otherwise it was noted when its directory was removed
			o.quotaChanges = append(o.quotaChanges, QuotaChange{Path: path, Limits: q.Usage, WithVolume: true})
		}
	}
}

// resolveMovedQuotas fills in the new paths of the directories that a rename has just moved.
func (o quotaOp) resolveMovedQuotas() {
	for n := range o.quotaChanges {
		if c := &o.quotaChanges[n]; c.renamed != 0 {
			c.MovedTo, c.renamed = FullPath(o.tx, c.renamed), 0
		}
	}
}

// logQuotaChanges passes the noted changes to Env.Quotas.
func (o quotaOp) logQuotaChanges() error {
	if len(o.quotaChanges) == 0 || o.env.Quotas == nil {
		return nil
	}
	return o.env.Quotas.QuotasChanged(o.tx, o.session, o.by, o.quotaChanges)
}
