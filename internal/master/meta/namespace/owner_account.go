package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file counts inodes towards their user and group (N-12), and enforces the limits. The volume's
// usage record names the table, so a volume without one needs no further reads or writes.

// ownerQuotas sets, counts and enforces user and group quotas.
type ownerQuotas struct{ op *Op }

func (o *Op) owners() ownerQuotas { return ownerQuotas{o} }

// ownerAccounts is a table of owners during one operation. Finish writes it back.
type ownerAccounts struct {
	OwnerTable
	id   uint32
	was  OwnerTable
	list []ownerAccount // the records that were read so far
}

type ownerAccount struct {
	OwnerUsage
	owner wire.QuotaOwner
	was   OwnerUsage
}

// clone returns a copy for a savepoint.
func (t *ownerAccounts) clone() *ownerAccounts {
	if t == nil {
		return nil
	}
	c := *t
	c.list = slices.Clone(t.list)
	return &c
}

// ownersOf returns the user and the group of an inode.
func ownersOf(a *ashlar.Attr) [2]wire.QuotaOwner {
	return [2]wire.QuotaOwner{{ID: a.UID}, {Group: true, ID: a.GID}}
}

// table returns the table of the operation's volume, or nil if the volume has none.
func (oq ownerQuotas) table() *ownerAccounts {
	if oq.op.ownerAccounts != nil {
		return oq.op.ownerAccounts
	}
	if v := oq.op.account(0); v != nil && v.OwnerTable != 0 && !oq.loadTable(v.OwnerTable) {
		oq.op.Damage = cmp.Or(oq.op.Damage, error(ashlar.E(oq.op.Name, ashlar.Corrupt, key.String(key.OwnerTable(v.OwnerTable)), nil)))
	}
	return oq.op.ownerAccounts
}

// loadTable reads a table, and reports whether it exists. A damaged record fails the operation in Finish.
func (oq ownerQuotas) loadTable(id uint32) bool {
	t := &ownerAccounts{id: id}
	ok, err := key.Load(oq.op.Tx, key.OwnerTable(id), &t.OwnerTable)
	if oq.op.Damage = cmp.Or(oq.op.Damage, err); ok {
		t.was, oq.op.ownerAccounts = t.OwnerTable, t
	}
	return ok
}

// accountOf returns the account of an owner in the loaded table. The pointer is valid until the next call.
func (oq ownerQuotas) accountOf(owner wire.QuotaOwner) *ownerAccount {
	t := oq.op.ownerAccounts
	for n := range t.list {
		if t.list[n].owner == owner {
			return &t.list[n]
		}
	}
	var u OwnerUsage
	_, err := key.Load(oq.op.Tx, key.OwnerUsage(t.id, owner), &u)
	oq.op.Damage = cmp.Or(oq.op.Damage, err)
	t.list = append(t.list, ownerAccount{OwnerUsage: u, owner: owner, was: u})
	return &t.list[len(t.list)-1]
}

// inEffect returns an owner's usage with the limits that apply. No default applies to user 0 and group 0.
func (oq ownerQuotas) inEffect(owner wire.QuotaOwner, u OwnerUsage) wire.OwnerQuota {
	q := wire.OwnerQuota{Owner: owner, Bytes: u.Bytes, BytesLimit: u.BytesLimit, Inodes: u.Inodes, InodesLimit: u.InodesLimit, Own: u.Own}
	if owner.ID == 0 || u.Own == wire.QuotaBytes|wire.QuotaInodes {
		return q
	}
	standard := oq.accountOf(wire.QuotaOwner{Group: owner.Group, Default: true})
	if u.Own&wire.QuotaBytes == 0 {
		q.BytesLimit = standard.BytesLimit
	}
	if u.Own&wire.QuotaInodes == 0 {
		q.InodesLimit = standard.InodesLimit
	}
	return q
}

// checkFits fails with ashlar.Quota if more inodes or bytes would exceed a limit of an owner. It counts nothing.
func (oq ownerQuotas) checkFits(owner wire.QuotaOwner, inodes, bytes int64) error {
	if oq.op.IgnoreQuotas || oq.table() == nil {
		return nil
	}
	a := *oq.accountOf(owner)
	q := oq.inEffect(owner, a.OwnerUsage)
	if inodes > 0 && over(a.Inodes+uint64(inodes), a.was.Inodes, q.InodesLimit) || bytes > 0 && over(a.Bytes+uint64(bytes), a.was.Bytes, q.BytesLimit) {
		return oq.op.Reject(ashlar.Quota, owner.String()+" has reached its limit in this volume")
	}
	return oq.op.Damage
}

// checkBothFit is checkFits for the user and the group of an inode.
func (oq ownerQuotas) checkBothFit(a *ashlar.Attr, inodes, bytes int64) error {
	for _, owner := range ownersOf(a) {
		if err := oq.checkFits(owner, inodes, bytes); err != nil {
			return err
		}
	}
	return nil
}

// addToOwners counts inodes and bytes, which may be negative, towards the user and the group of an inode.
// The initial count will find the size and the owners of a pending inode by itself.
func (oq ownerQuotas) addToOwners(a *ashlar.Attr, inodes, bytes int64) {
	switch t := oq.table(); {
	case t == nil:
	case t.Pending(a.Inode):
		t.Uncounted += uint64(inodes)
	default:
		oq.addCounted(a, inodes, bytes)
	}
}

func (oq ownerQuotas) addCounted(a *ashlar.Attr, inodes, bytes int64) {
	for _, owner := range ownersOf(a) {
		u := oq.accountOf(owner)
		u.Inodes += uint64(inodes)
		u.Bytes += uint64(bytes)
	}
}

// checkTransfer fails if an inode with a given number of bytes does not fit the quota of a new user or group.
func (oq ownerQuotas) checkTransfer(i *Inode, uid, gid uint32, bytes int64) error {
	for n, owner := range ownersOf(&ashlar.Attr{UID: uid, GID: gid}) {
		if owner == ownersOf(&i.Attr)[n] {
			continue
		}
		oq.op.UseVolumeOf(i)
		if err := oq.checkFits(owner, 1, bytes); err != nil {
			return err
		}
	}
	return nil
}

// Chown gives an inode and its usage to a user and a group, whatever their limits. The caller writes the inode.
func (o *Op) Chown(i *Inode, uid, gid uint32) {
	if uid == i.Attr.UID && gid == i.Attr.GID {
		return
	}
	o.UseVolumeOf(i)
	o.owners().addToOwners(&i.Attr, -1, -BytesOf(i))
	i.Attr.UID, i.Attr.GID = uid, gid
	o.owners().addToOwners(&i.Attr, 1, BytesOf(i))
}

// ChownIfFits is Chown, but fails if the inode would exceed a quota of its new user or group.
func (o *Op) ChownIfFits(i *Inode, uid, gid uint32) error {
	err := o.owners().checkTransfer(i, uid, gid, BytesOf(i))
	if err == nil {
		o.Chown(i, uid, gid)
	}
	return err
}

// limitsInodes reports whether any user or group of the volume has a limit on inodes.
func (oq ownerQuotas) limitsInodes() bool {
	t := oq.table()
	return t != nil && t.InodeQuotas > 0
}

// storeOwners writes the changed records. It drops the table after its last limit, or its volume's last inode, is gone.
func (oq ownerQuotas) storeOwners() {
	t := oq.op.ownerAccounts
	if oq.op.ownerAccounts = nil; t == nil {
		return
	}
	volume := oq.op.account(0)
	if volume == nil || oq.op.Damage != nil {
		return
	}
	if t.Quotas == 0 || volume.Inodes == 0 {
		volume.OwnerTable = 0
		oq.op.Tx.Delete(key.OwnerTable(t.id))
		key.StoreMark(oq.op.Tx, key.OwnerWork(t.id))
		return
	}
	if t.OwnerTable != t.was {
		key.Store(oq.op.Tx, key.OwnerTable(t.id), &t.OwnerTable)
	}
	for n := range t.list {
		switch a := &t.list[n]; a.OwnerUsage {
		case a.was:
		case OwnerUsage{}:
			oq.op.Tx.Delete(key.OwnerUsage(t.id, a.owner))
		default:
			key.Store(oq.op.Tx, key.OwnerUsage(t.id, a.owner), &a.OwnerUsage)
		}
	}
}
