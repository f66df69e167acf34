package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

type disk struct {
	schema.Disk
	id ashlar.DiskID
}

var diskKind = &kind[disk]{
	kindInfo: kindInfo{name: "disk", stage: Storage},
	nameOf:   func(d *disk) string { return d.Node + ":" + d.Path },
	blank:    func(d *disk) bool { return len(d.Labels) == 0 },
	read: func(_ context.Context, c *cluster) ([]disk, error) {
		// A disk is named by its path, which a replaced disk has passed on.
		disks := slices.DeleteFunc(slices.Clone(c.status.Disks), func(d report.DiskStatus) bool { return d.PathUsedBy != 0 })
		return convert(disks, func(d *report.DiskStatus) disk {
			return disk{schema.Disk{Node: d.Node, Path: d.Path, Labels: d.Labels}, ashlar.DiskID(d.ID)}
		}), nil
	},
	check: func(_ context.Context, r *review, want, have *disk) error {
		if have == nil {
			r.manual("the cluster has no such disk; label another disk with `ashlar disk set`")
			return errManual
		}
		i := slices.IndexFunc(r.disks, func(d report.DiskStatus) bool { return ashlar.DiskID(d.ID) == have.id })
		r.ifValid = append(r.ifValid, func() { r.disks[i].Labels = want.Labels })
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, have *disk) error {
		return c.conn.SetDiskLabels(ctx, have.id, want.Labels)
	},
}

type pool struct {
	schema.Pool
	trashEntries uint64
	options      admin.PoolOptions // the replicas and write-min to request, and the consent to them
}

func (p *pool) redundancy() wire.Redundancy {
	domain, _ := ashlar.ParseDomain(p.Domain) // validate reports an invalid one
	return wire.Redundancy{Replicas: p.Replicas, WriteMin: p.WriteMin, Domain: domain}
}

var poolKind = &kind[pool]{
	kindInfo: kindInfo{name: "pool", stage: Storage},
	nameOf:   func(p *pool) string { return p.Name },
	read:     readPools,
	clean:    cleanPool,
	check:    checkPool,
	put:      putPool,
}

// cleanPool gives the omitted settings of a pool the values that the masters will choose. The request leaves
// them out, so that they do not count as an administrator's choice.
func cleanPool(_ context.Context, r *review, want, have *pool) error {
	if have == nil {
		if have = new(pool); !r.given("replicas") {
			want.Replicas = max(wire.DefaultReplicas(countDomains(want, r.disks, r.live.status.Nodes)), want.WriteMin)
		}
	}
	want.RepairAfter, want.RepairBandwidth = cmp.Or(want.RepairAfter, have.RepairAfter), cmp.Or(want.RepairBandwidth, have.RepairBandwidth)
	want.options = admin.PoolOptions{Force: r.options.Force, Provisional: r.options.Restoring}
	if want.Replicas == have.Replicas && want.WriteMin == have.WriteMin {
		return nil
	}
	if r.given("replicas") {
		want.options.Replicas = want.Replicas
	}
	if r.given("write_min") {
		want.options.WriteMin = want.WriteMin
	} else {
		want.WriteMin = have.redundancy().WithReplicas(want.Replicas).WriteMin
	}
	return nil
}

func readPools(_ context.Context, c *cluster) ([]pool, error) {
	return convert(c.status.Pools, func(s *report.PoolStatus) pool {
		p := pool{Pool: schema.PoolOf(s)}
		if i := slices.IndexFunc(c.status.Images, func(i report.ImagesStatus) bool { return i.Pool == s.Name }); i >= 0 {
			trash := c.status.Images[i].Trash
			p.ImageTrash, p.trashEntries = new(schema.FromSeconds(trash.Retention)), trash.Entries
		}
		return p
	}), nil
}

func checkPool(_ context.Context, r *review, want, have *pool) error {
	switch {
	case want.Replicas < 1:
		return errors.New("replicas must be at least 1")
	case want.WriteMin < 1 || want.WriteMin > want.Replicas:
		return errors.New("write_min must be between 1 and the number of replicas")
	}
	r.ifValid = append(r.ifValid, func() { r.pools[want.Name] = want })
	if warning := LabelWarning(want.Labels, r.disks); warning != "" {
		r.change.Notes = append(r.change.Notes, "warning: "+warning)
	}
	err := cmp.Or(checkBandwidth("repair_bandwidth", want.RepairBandwidth), r.checkDomains(want, have))
	if r.imagePools[want.Name] = err == nil && want.ImageTrash != nil; err != nil || have == nil {
		return err
	}
	if want.Replicas < have.Replicas {
		if err := r.checkReplicasForTier(want); err != nil {
			return err
		}
	}
	st := r.live.status
	if effect := have.redundancy().Reduction(want.redundancy()); effect != "" && len(st.Volumes)+len(st.DeletedVolumes)+len(st.Images) > 0 {
		if err := r.risky(effect); err != nil {
			return err
		}
	}
	return checkTrash(r, want.ImageTrash, have.ImageTrash, have.trashEntries)
}

// checkDomains fails if a pool would get more replicas than it has failure domains. The masters make the
// final decision, because only they know which disks share a drive.
func (r *review) checkDomains(want, have *pool) error {
	st, lacking := r.live.status, 0
	if have != nil {
		lacking = int(have.Replicas) - countDomains(have, r.disks, st.Nodes)
	}
	if why := want.redundancy().Shortage(countDomains(want, r.disks, st.Nodes), lacking); why != "" && !r.options.Restoring {
		return errors.New(why)
	}
	return nil
}

// LabelWarning returns a warning if no disk has all labels of a pool, and otherwise "".
func LabelWarning(labels []string, disks []report.DiskStatus) string {
	if len(labels) == 0 || countDomains(&pool{Pool: schema.Pool{Labels: labels}}, disks, nil) > 0 {
		return ""
	}
	return fmt.Sprintf("no disk has all labels of the pool (%s), so the pool cannot place or replace replicas; "+
		"correct the labels, or label disks with `ashlar disk set`", strings.Join(labels, ", "))
}

// checkBandwidth also accepts 0.
func checkBandwidth(key string, n uint64) error {
	if n != 0 && n < wire.BandwidthMin {
		return fmt.Errorf("%s must be at least %s", key, config.FormatSize(wire.BandwidthMin))
	}
	return nil
}

func checkTrash(r *review, want, have *time.Duration, entries uint64) error {
	if entries > 0 && *want < *have {
		return r.risky("the shorter retention deletes entries of the trash")
	}
	return nil
}

// differs reports whether an optional setting is given and needs a change.
func differs[T comparable](want, have *T) bool { return want != nil && (have == nil || *want != *have) }

// ifChanged returns want, or the zero value if have is the same.
func ifChanged[T comparable](want, have T) (changed T) {
	if want != have {
		return want
	}
	return changed
}

func putPool(ctx context.Context, c *cluster, want, have *pool) error {
	set := c.conn.UpdatePool
	if have == nil {
		set, have = c.conn.CreatePool, new(pool)
	}
	o := want.options
	o.Domain, o.Labels = ifChanged(want.redundancy().Domain, have.redundancy().Domain), append([]string{}, want.Labels...)
	o.RepairAfter, o.RepairBandwidth = ifChanged(want.RepairAfter, have.RepairAfter), ifChanged(want.RepairBandwidth, have.RepairBandwidth)
	err := set(ctx, want.Name, o)
	if err != nil || !differs(want.ImageTrash, have.ImageTrash) {
		return err
	}
	return c.conn.SetImageTrashRetention(ctx, want.Name, *want.ImageTrash)
}
