package namespace

import (
	"cmp"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// setOwnerQuota evaluates wire.SetOwnerQuota.
func (oq ownerQuotas) setOwnerQuota(m *wire.SetOwnerQuota) (wire.Message, error) {
	oq.op.Name = "set quota"
	limits := m.Set &^ wire.QuotaRemove
	root, err := oq.op.quota().openForLimits(m.Root, cmp.Or(limits, m.Set))
	switch {
	case err != nil:
		return nil, err
	case root.Parent != m.Root:
		return nil, oq.op.Reject(ashlar.Invalid, "user and group quotas apply to a whole volume, not to a directory")
	case m.Owner.Default && m.Owner.ID != 0:
		return nil, oq.op.Reject(ashlar.Invalid, "a quota cannot be both the default and the quota of one ID")
	case !m.Owner.Default && m.Owner.ID == 0:
		return nil, oq.op.Reject(ashlar.Invalid, "user 0 and group 0 cannot have a quota; limit a directory or the volume instead")
	}
	isNew := oq.table() == nil
	switch remove := m.Set == wire.QuotaRemove; {
	case oq.op.Damage != nil:
		return nil, oq.op.Damage
	case remove && (isNew || oq.accountOf(m.Owner).Own == 0):
		return nil, cmp.Or(oq.op.Damage, oq.op.Reject(ashlar.NotExist, m.Owner.String()+" has no quota of its own"))
	case isNew:
		if err := oq.newTable(root); err != nil {
			return nil, err
		}
	}
	a := &oq.accountOf(m.Owner).OwnerUsage
	oq.op.ownerAccounts.countLimits(a, -1)
	if m.Set&wire.QuotaRemove != 0 {
		*a = OwnerUsage{Inodes: a.Inodes, Bytes: a.Bytes}
	}
	a.Own |= limits
	if m.Set&wire.QuotaBytes != 0 {
		a.BytesLimit = m.Bytes
	}
	if m.Set&wire.QuotaInodes != 0 {
		a.InodesLimit = m.Inodes
	}
	oq.op.ownerAccounts.countLimits(a, 1)
	oq.op.Log(oq.op.Name).Inode(m.Root).Text(m.Owner.String()).Text("bytes").Number(a.BytesLimit).Text("inodes").Number(a.InodesLimit)
	return &wire.Empty{}, nil
}

// countLimits adds the limits of an owner to the totals of the table, or subtracts them.
func (t *OwnerTable) countLimits(u *OwnerUsage, sign int64) {
	if u.Own != 0 {
		t.Quotas += uint64(sign)
	}
	if u.InodesLimit != 0 {
		t.InodeQuotas += uint64(sign)
	}
}

// getOwnerQuotas evaluates wire.GetOwnerQuotas.
func (oq ownerQuotas) getOwnerQuotas(m *wire.GetOwnerQuotas) (wire.Message, error) {
	oq.op.Name = "get quotas"
	i, err := oq.op.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	oq.op.UseVolumeOf(i)
	r, t := &wire.OwnerQuotas{}, oq.table()
	if t == nil {
		return r, oq.op.Damage
	}
	if r.Uncounted = t.Uncounted; m.All {
		return r, oq.listOwners(r, m.From)
	}
	for _, owner := range ownersOf(&i.Attr) {
		if q := oq.inEffect(owner, oq.accountOf(owner).OwnerUsage); q.BytesLimit|q.InodesLimit != 0 {
			r.List = append(r.List, q)
		}
	}
	return r, oq.op.Damage
}

// listOwners adds one page of the table to a reply.
func (oq ownerQuotas) listOwners(r *wire.OwnerQuotas, from wire.QuotaOwner) (err error) {
	var page []ownerAccount
	lo, hi := key.OwnersFrom(oq.op.ownerAccounts.id, from)
	oq.op.Tx.Scan(lo, hi, func(k, v []byte) bool {
		if len(page) == wire.OwnerQuotasMax {
			r.More, r.Next = true, key.OwnerOf(k)
			return false
		}
		a := ownerAccount{owner: key.OwnerOf(k)}
		if err = key.Decode(v, &a.OwnerUsage); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
		page = append(page, a)
		return err == nil
	})
	for _, a := range page {
		r.List = append(r.List, oq.inEffect(a.owner, a.OwnerUsage))
	}
	return cmp.Or(err, oq.op.Damage)
}

// bytesLeft returns the bytes that remain under the quotas of an inode's user and group.
func (oq ownerQuotas) bytesLeft(i *Inode) (user, group uint64) {
	if oq.table() == nil {
		return math.MaxUint64, math.MaxUint64
	}
	var remaining [2]uint64
	for n, owner := range ownersOf(&i.Attr) {
		q := oq.inEffect(owner, oq.accountOf(owner).OwnerUsage)
		remaining[n] = left(q.Bytes, q.BytesLimit)
	}
	return remaining[0], remaining[1]
}

// getQuotaSpace evaluates wire.GetFreeSpace.
func (oq ownerQuotas) getQuotaSpace(m *wire.GetFreeSpace) (wire.Message, error) {
	oq.op.Name = "statfs"
	i, err := oq.op.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if _, err := oq.op.Volume(i.Volume); err != nil {
		return nil, err
	}
	oq.op.UseVolumeOf(i)
	r := &wire.FreeSpace{Tree: math.MaxUint64, ByOwner: oq.table() != nil}
	oq.op.around(i.Attr.Project, func(a *account) { r.Tree = min(r.Tree, left(a.Bytes, a.BytesLimit)) })
	r.User, r.Group = oq.bytesLeft(i)
	return r, oq.op.Damage
}

// limitStatFS adds user and group quotas to the reply to wire.StatFS. Any limit on inodes makes clients
// leave the creation of inodes to the leader.
func (oq ownerQuotas) limitStatFS(r *wire.StatFSReply, i *Inode) {
	if oq.limitsInodes() {
		r.InodesLeft = min(r.InodesLeft, math.MaxUint64-1)
	}
	if i.Attr.Type == ashlar.TypeFile {
		user, group := oq.bytesLeft(i)
		r.Left = min(r.Left, user, group)
	}
}

// checkChown fails if the new user or group of a wire.SetAttr would exceed a quota. As on
// ext4 and XFS, root may give a file to an owner who is over quota.
func (oq ownerQuotas) checkChown(m *wire.SetAttr, i *Inode) error {
	if oq.op.Cred.UID == 0 {
		return nil
	}
	bytes := BytesOf(i)
	if m.Valid&wire.SetSize != 0 {
		bytes = int64(m.Size)
	}
	uid, gid := m.OwnerAfter(&i.Attr)
	return oq.checkTransfer(i, uid, gid, bytes)
}
