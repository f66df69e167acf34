package namespace

import (
	"cmp"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// setOwnerQuota evaluates wire.SetOwnerQuota.
func (o ownerOp) setOwnerQuota(m *wire.SetOwnerQuota) (wire.Message, error) {
	o.name = "set quota"
	limits := m.Set &^ wire.QuotaRemove
	root, err := o.quota().openForLimits(m.Root, cmp.Or(limits, m.Set))
	switch {
	case err != nil:
		return nil, err
	case root.Parent != m.Root:
		return nil, o.reject(ashlar.Invalid, "user and group quotas apply to a whole volume, not to a directory")
	case m.Owner.Default && m.Owner.ID != 0:
		return nil, o.reject(ashlar.Invalid, "a quota cannot be both the default and the quota of one ID")
	case !m.Owner.Default && m.Owner.ID == 0:
		return nil, o.reject(ashlar.Invalid, "user 0 and group 0 cannot have a quota; limit a directory or the volume instead")
	}
	isNew := o.table() == nil
	switch remove := m.Set == wire.QuotaRemove; {
	case o.damage != nil:
		return nil, o.damage
	case remove && (isNew || o.accountOf(m.Owner).Own == 0):
		return nil, cmp.Or(o.damage, o.reject(ashlar.NotExist, m.Owner.String()+" has no quota of its own"))
	case isNew:
		if err := o.newTable(root); err != nil {
			return nil, err
		}
	}
	a := &o.accountOf(m.Owner).OwnerUsage
	o.ownerAccounts.countLimits(a, -1)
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
	o.ownerAccounts.countLimits(a, 1)
	o.say(o.name).sayInode(m.Root).say(m.Owner.String()).say("bytes").sayNumber(a.BytesLimit).say("inodes").sayNumber(a.InodesLimit)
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
func (o ownerOp) getOwnerQuotas(m *wire.GetOwnerQuotas) (wire.Message, error) {
	o.name = "get quotas"
	i, err := o.inode(m.Inode)
	if err != nil {
		return nil, err
	}
	o.in(i)
	r, t := &wire.OwnerQuotas{}, o.table()
	if t == nil {
		return r, o.damage
	}
	if r.Uncounted = t.Uncounted; m.All {
		return r, o.listOwners(r, m.From)
	}
	for _, owner := range ownersOf(&i.Attr) {
		if q := o.inEffect(owner, o.accountOf(owner).OwnerUsage); q.BytesLimit|q.InodesLimit != 0 {
			r.List = append(r.List, q)
		}
	}
	return r, o.damage
}

// listOwners adds one page of the table to a reply.
func (o ownerOp) listOwners(r *wire.OwnerQuotas, from wire.QuotaOwner) (err error) {
	var page []ownerAccount
	lo, hi := key.OwnersFrom(o.ownerAccounts.id, from)
	o.tx.Scan(lo, hi, func(k, v []byte) bool {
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
		r.List = append(r.List, o.inEffect(a.owner, a.OwnerUsage))
	}
	return cmp.Or(err, o.damage)
}

// bytesLeft returns the bytes that remain under the quotas of an inode's user and group.
func (o ownerOp) bytesLeft(i *Inode) (user, group uint64) {
	if o.table() == nil {
		return math.MaxUint64, math.MaxUint64
	}
	var remaining [2]uint64
	for n, owner := range ownersOf(&i.Attr) {
		q := o.inEffect(owner, o.accountOf(owner).OwnerUsage)
		remaining[n] = left(q.Bytes, q.BytesLimit)
	}
	return remaining[0], remaining[1]
}

// getRoom evaluates wire.GetRoom.
func (o ownerOp) getRoom(m *wire.GetRoom) (wire.Message, error) {
	o.name = "statfs"
	i, err := o.inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if _, err := o.volumeOf(i); err != nil {
		return nil, err
	}
	o.in(i)
	r := &wire.Room{Tree: math.MaxUint64, ByOwner: o.table() != nil}
	o.around(i.Attr.Project, func(a *account) { r.Tree = min(r.Tree, left(a.Bytes, a.BytesLimit)) })
	r.User, r.Group = o.bytesLeft(i)
	return r, o.damage
}

// limitStatFS adds user and group quotas to the reply to wire.StatFS. Any limit on inodes makes clients
// leave the creation of inodes to the leader.
func (o ownerOp) limitStatFS(r *wire.StatFSReply, i *Inode) {
	if o.limitsInodes() {
		r.InodesLeft = min(r.InodesLeft, math.MaxUint64-1)
	}
	if i.Attr.Type == ashlar.TypeFile {
		user, group := o.bytesLeft(i)
		r.Left = min(r.Left, user, group)
	}
}

// checkChown fails if the new user or group of a wire.SetAttr would exceed a quota. As on
// ext4 and XFS, root may give a file to an owner who is over quota.
func (o ownerOp) checkChown(m *wire.SetAttr, i *Inode) error {
	if o.cred.UID == 0 {
		return nil
	}
	bytes := bytesOf(i)
	if m.Valid&wire.SetSize != 0 {
		bytes = int64(m.Size)
	}
	uid, gid := m.OwnerAfter(&i.Attr)
	return o.checkTransfer(i, uid, gid, bytes)
}
