package client

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Owner names a user, a group, or the default for all users or all groups of a volume.
type Owner struct {
	Group   bool   // a group instead of a user
	Default bool   // the default, which applies to every ID except 0
	ID      uint32 // numeric user or group ID; 0 with Default
}

// String returns a text such as "user 1000" or "group default".
func (o Owner) String() string { return wire.QuotaOwner(o).String() }

// OwnerQuota describes the limits and the usage of a user or group in a volume.
type OwnerQuota struct {
	Owner       Owner
	Bytes       uint64 // sum of the sizes of the owner's regular files
	BytesLimit  uint64 // limit on Bytes in effect; 0 is none
	Inodes      uint64 // number of the owner's files and directories
	InodesLimit uint64 // limit on Inodes in effect; 0 is none
	Own         Limits // the limits that are set for this owner; a nil limit comes from the default
	Uncounted   uint64 // number of inodes in the whole volume that are still to be counted
}

// SetOwnerQuota limits a user or group in the whole volume. A limit of 0 exempts the owner from
// the default. The volume's first such quota starts a count of the existing files in the background.
func (v *Volume) SetOwnerQuota(o Owner, l Limits) error {
	m := &wire.SetOwnerQuota{Owner: wire.QuotaOwner(o)}
	m.Set, m.Bytes, m.Inodes = l.fields()
	return v.setOwnerQuota(m)
}

// ReplaceOwnerQuota is like [Volume.SetOwnerQuota], but a nil limit returns to the default in the same step.
func (v *Volume) ReplaceOwnerQuota(o Owner, l Limits) error {
	m := &wire.SetOwnerQuota{Owner: wire.QuotaOwner(o)}
	m.Set, m.Bytes, m.Inodes = l.fields()
	m.Set |= wire.QuotaRemove
	return v.setOwnerQuota(m)
}

// RemoveOwnerQuota removes the limits that are set for a user or group, so that the default applies again.
func (v *Volume) RemoveOwnerQuota(o Owner) error {
	return v.ReplaceOwnerQuota(o, Limits{})
}

func (v *Volume) setOwnerQuota(m *wire.SetOwnerQuota) error {
	m.Root = v.fs.Root()
	return v.c.meta.Do(v.ctx, v.cred, m, &wire.Empty{})
}

// OwnerQuotas returns the defaults, and every user and group that has files or limits in the volume.
// Users come first, in the order of their IDs. The list is empty if the volume has no user or group quota.
func (v *Volume) OwnerQuotas() ([]OwnerQuota, error) {
	return v.ownerQuotas(&wire.GetOwnerQuotas{Inode: v.fs.Root(), All: true})
}

// OwnerQuotasOf returns the quotas that limit the user and the group of a file or directory.
func (v *Volume) OwnerQuotasOf(name string) ([]OwnerQuota, error) {
	a, err := v.find(v.ctx, name, true)
	if err != nil {
		return nil, pathError("quota", name, err)
	}
	all, err := v.ownerQuotas(&wire.GetOwnerQuotas{Inode: a.Inode})
	return all, pathError("quota", name, err)
}

func (v *Volume) ownerQuotas(m *wire.GetOwnerQuotas) (all []OwnerQuota, _ error) {
	for {
		var r wire.OwnerQuotas
		if err := v.c.meta.Do(v.ctx, ashlar.Cred{Checked: true}, m, &r); err != nil {
			return nil, err
		}
		for _, q := range r.List {
			out := OwnerQuota{Owner: Owner(q.Owner), Bytes: q.Bytes, BytesLimit: q.BytesLimit, Inodes: q.Inodes, InodesLimit: q.InodesLimit, Uncounted: r.Uncounted}
			if q.Own&wire.QuotaBytes != 0 {
				out.Own.Bytes = new(q.BytesLimit)
			}
			if q.Own&wire.QuotaInodes != 0 {
				out.Own.Inodes = new(q.InodesLimit)
			}
			all = append(all, out)
		}
		if m.From = r.Next; !r.More {
			return all, nil
		}
	}
}
