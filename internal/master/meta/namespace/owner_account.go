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

// ownerAccounts is a table of owners during one operation. settle writes it back.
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
func (o ownerOp) table() *ownerAccounts {
	if o.ownerAccounts != nil {
		return o.ownerAccounts
	}
	if v := o.account(0); v != nil && v.OwnerTable != 0 && !o.loadTable(v.OwnerTable) {
		o.damage = cmp.Or(o.damage, error(ashlar.E(o.name, ashlar.Corrupt, key.String(key.OwnerTable(v.OwnerTable)), nil)))
	}
	return o.ownerAccounts
}

// loadTable reads a table, and reports whether it exists. A damaged record fails the operation in settle.
func (o ownerOp) loadTable(id uint32) bool {
	t := &ownerAccounts{id: id}
	ok, err := key.Load(o.tx, key.OwnerTable(id), &t.OwnerTable)
	if o.damage = cmp.Or(o.damage, err); ok {
		t.was, o.ownerAccounts = t.OwnerTable, t
	}
	return ok
}

// accountOf returns the account of an owner in the loaded table. The pointer is valid until the next call.
func (o ownerOp) accountOf(owner wire.QuotaOwner) *ownerAccount {
	t := o.ownerAccounts
	for n := range t.list {
		if t.list[n].owner == owner {
			return &t.list[n]
		}
	}
	var u OwnerUsage
	_, err := key.Load(o.tx, key.OwnerUsage(t.id, owner), &u)
	o.damage = cmp.Or(o.damage, err)
	t.list = append(t.list, ownerAccount{OwnerUsage: u, owner: owner, was: u})
	return &t.list[len(t.list)-1]
}

// inEffect returns an owner's usage with the limits that apply. No default applies to user 0 and group 0.
func (o ownerOp) inEffect(owner wire.QuotaOwner, u OwnerUsage) wire.OwnerQuota {
	q := wire.OwnerQuota{Owner: owner, Bytes: u.Bytes, BytesLimit: u.BytesLimit, Inodes: u.Inodes, InodesLimit: u.InodesLimit, Own: u.Own}
	if owner.ID == 0 || u.Own == wire.QuotaBytes|wire.QuotaInodes {
		return q
	}
	standard := o.accountOf(wire.QuotaOwner{Group: owner.Group, Default: true})
	if u.Own&wire.QuotaBytes == 0 {
		q.BytesLimit = standard.BytesLimit
	}
	if u.Own&wire.QuotaInodes == 0 {
		q.InodesLimit = standard.InodesLimit
	}
	return q
}

// checkFits fails with ashlar.Quota if more inodes or bytes would exceed a limit of an owner. It counts nothing.
func (o ownerOp) checkFits(owner wire.QuotaOwner, inodes, bytes int64) error {
	if o.done || o.table() == nil {
		return nil
	}
	a := *o.accountOf(owner)
	q := o.inEffect(owner, a.OwnerUsage)
	if inodes > 0 && over(a.Inodes+uint64(inodes), a.was.Inodes, q.InodesLimit) || bytes > 0 && over(a.Bytes+uint64(bytes), a.was.Bytes, q.BytesLimit) {
		return o.reject(ashlar.Quota, owner.String()+" has reached its limit in this volume")
	}
	return o.damage
}

// checkBothFit is checkFits for the user and the group of an inode.
func (o ownerOp) checkBothFit(a *ashlar.Attr, inodes, bytes int64) error {
	for _, owner := range ownersOf(a) {
		if err := o.checkFits(owner, inodes, bytes); err != nil {
			return err
		}
	}
	return nil
}

// addToOwners counts inodes and bytes, which may be negative, towards the user and the group of an inode.
// The initial count will find the size and the owners of a pending inode by itself.
func (o ownerOp) addToOwners(a *ashlar.Attr, inodes, bytes int64) {
	switch t := o.table(); {
	case t == nil:
	case t.Pending(a.Inode):
		t.Uncounted += uint64(inodes)
	default:
		o.addCounted(a, inodes, bytes)
	}
}

func (o ownerOp) addCounted(a *ashlar.Attr, inodes, bytes int64) {
	for _, owner := range ownersOf(a) {
		u := o.accountOf(owner)
		u.Inodes += uint64(inodes)
		u.Bytes += uint64(bytes)
	}
}

// checkTransfer fails if an inode with a given number of bytes does not fit the quota of a new user or group.
func (o ownerOp) checkTransfer(i *Inode, uid, gid uint32, bytes int64) error {
	for n, owner := range ownersOf(&ashlar.Attr{UID: uid, GID: gid}) {
		if owner == ownersOf(&i.Attr)[n] {
			continue
		}
		o.in(i)
		if err := o.checkFits(owner, 1, bytes); err != nil {
			return err
		}
	}
	return nil
}

// transfer gives an inode and its usage to a user and a group, whatever their limits. The caller writes the inode.
func (o ownerOp) transfer(i *Inode, uid, gid uint32) {
	if uid == i.Attr.UID && gid == i.Attr.GID {
		return
	}
	o.in(i)
	o.addToOwners(&i.Attr, -1, -bytesOf(i))
	i.Attr.UID, i.Attr.GID = uid, gid
	o.addToOwners(&i.Attr, 1, bytesOf(i))
}

// transferIfFits is checkTransfer and transfer.
func (o ownerOp) transferIfFits(i *Inode, uid, gid uint32) error {
	err := o.checkTransfer(i, uid, gid, bytesOf(i))
	if err == nil {
		o.transfer(i, uid, gid)
	}
	return err
}

// limitsInodes reports whether any user or group of the volume has a limit on inodes.
func (o ownerOp) limitsInodes() bool {
	t := o.table()
	return t != nil && t.InodeQuotas > 0
}

// storeOwners writes the changed records. It drops the table after its last limit, or its volume's last inode, is gone.
func (o ownerOp) storeOwners() {
	t := o.ownerAccounts
	if o.ownerAccounts = nil; t == nil {
		return
	}
	volume := o.account(0)
	if volume == nil || o.damage != nil {
		return
	}
	if t.Quotas == 0 || volume.Inodes == 0 {
		volume.OwnerTable = 0
		o.tx.Delete(key.OwnerTable(t.id))
		key.StoreMark(o.tx, key.OwnerWork(t.id))
		return
	}
	if t.OwnerTable != t.was {
		key.Store(o.tx, key.OwnerTable(t.id), &t.OwnerTable)
	}
	for n := range t.list {
		switch a := &t.list[n]; a.OwnerUsage {
		case a.was:
		case OwnerUsage{}:
			o.tx.Delete(key.OwnerUsage(t.id, a.owner))
		default:
			key.Store(o.tx, key.OwnerUsage(t.id, a.owner), &a.OwnerUsage)
		}
	}
}
