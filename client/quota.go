package client

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Quota describes the limits and the usage of a directory tree.
type Quota struct {
	ID          uint32       // 0 for the quota of the whole volume
	Dir         ashlar.Inode // top directory of the tree
	Path        string       // path of Dir in the volume
	Bytes       uint64       // sum of the sizes of the regular files
	BytesLimit  uint64       // limit on Bytes; 0 is none
	Inodes      uint64       // number of files and directories
	InodesLimit uint64       // limit on Inodes; 0 is none
	Counting    bool         // files that existed before the quota was set are still being counted
}

func appendQuotas(all []Quota, more []wire.Quota) []Quota {
	for _, q := range more {
		all = append(all, Quota(q))
	}
	return all
}

// Limits holds the arguments of [Volume.SetQuota] and [Volume.SetOwnerQuota]. A nil field leaves
// that limit unchanged, and a pointer to 0 means unlimited.
type Limits struct {
	Bytes  *uint64 // limit on the sum of the sizes of the regular files
	Inodes *uint64 // limit on the number of files and directories
}

// fields returns the limits as a request carries them.
func (l Limits) fields() (set uint8, bytes, inodes uint64) {
	if l.Bytes != nil {
		set, bytes = set|wire.QuotaBytes, *l.Bytes
	}
	if l.Inodes != nil {
		set, inodes = set|wire.QuotaInodes, *l.Inodes
	}
	return set, bytes, inodes
}

// SetQuota sets a quota on a directory tree. A quota on the root directory applies to the whole
// volume. Existing files are counted in the background shortly afterwards.
func (v *Volume) SetQuota(dir string, l Limits) error {
	m := &wire.SetQuota{}
	m.Set, m.Bytes, m.Inodes = l.fields()
	return v.setQuota("set quota", dir, m)
}

// RemoveQuota removes the quota of a directory.
func (v *Volume) RemoveQuota(dir string) error {
	return v.setQuota("remove quota", dir, &wire.SetQuota{Set: wire.QuotaRemove})
}

func (v *Volume) setQuota(op, dir string, m *wire.SetQuota) error {
	a, err := v.find(v.ctx, dir, true)
	if err == nil {
		m.Inode = a.Inode
		err = v.c.meta.Do(v.ctx, v.cred, m, &wire.Empty{})
	}
	return pathError(op, dir, err)
}

// QuotasOf returns the quotas that apply to a file or directory, starting with the innermost.
func (v *Volume) QuotasOf(name string) ([]Quota, error) {
	a, err := v.find(v.ctx, name, true)
	if err != nil {
		return nil, pathError("quota", name, err)
	}
	r, err := v.quotas(v.ctx, &wire.GetQuotas{Inode: a.Inode})
	return appendQuotas(nil, r.List), pathError("quota", name, err)
}

// Quotas returns all quotas of the volume.
func (v *Volume) Quotas() (all []Quota, err error) {
	for m := (&wire.GetQuotas{Inode: v.fs.Root(), All: true}); ; {
		r, err := v.quotas(v.ctx, m)
		if all = appendQuotas(all, r.List); err != nil || r.Next == 0 {
			return all, err
		}
		m.After = r.Next
	}
}

func (v *Volume) quotas(ctx context.Context, m *wire.GetQuotas) (r wire.QuotasReply, err error) {
	err = v.c.meta.Do(ctx, ashlar.Cred{Checked: true}, m, &r)
	return r, err
}
