// Package volume administers volumes and their quotas.
package volume

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	eraseBatch   = 128 // names removed in one commit
	recountBatch = 128 // names counted in one commit; each can be a symbolic link of 4 KiB
)

type manager struct{ l leader.Leader }

// New returns the feature for one term. opensKnown reports whether all sessions have told this leader their open files.
func New(l leader.Leader, opensKnown func() bool) leader.Feature {
	f, changed := &manager{l}, &l.Term().Wakeups.Volumes
	erase := leader.Batches(l, key.KindReaping, "files of a deleted volume removed", func(tx meta.Tx, env *meta.Env) (bool, error) {
		if !opensKnown() {
			return false, nil
		}
		return namespace.ReapTree(tx, env.Timestamp(), env.Opens, eraseBatch)
	})
	recount := leader.Batches(l, key.KindRecount, "quota usage counted", func(tx meta.Tx, _ *meta.Env) (bool, error) {
		return namespace.Recount(tx, recountBatch)
	})
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.SetVolume{}, Audit: audit.Event(setVolumeEvent)},
			{Request: &wire.SetSnapdir{}, Audit: audit.Event(setSnapdirEvent)},
			{Request: &wire.DeleteVolume{}, Audit: audit.Event(deleteVolumeEvent), Wakes: changed},
			{Request: &wire.SetQuota{}, Audit: audit.Event(setQuotaEvent), Wakes: changed},
			{Request: &wire.GetQuotas{}, Serve: f.getQuotas},
			{Request: &wire.SetOwnerQuota{}, Audit: audit.Event(setOwnerQuotaEvent), Wakes: changed},
			{Request: &wire.GetOwnerQuotas{}, Serve: f.getQuotas},
			{Request: &wire.Origins{}, Serve: f.origins, NodesOnly: true},
			{Request: &wire.FindLayerFile{}, Serve: f.findLayerFile, NodesOnly: true},
		},
		Tasks: []leader.Task{
			{Name: "remove the files of deleted volumes", Wake: changed.Subscribe(), Step: erase},
			{Name: "recalculate quota usage", Wake: changed.Subscribe(), Step: recount},
			{Name: "count the usage of users and groups", Wake: changed.Subscribe(), Step: countOwners(l)},
		},
		Status: collect,
	}
}

func collect(tx meta.Tx, f *status.Facts) error {
	all, err := namespace.Volumes(tx)
	for _, info := range all {
		v := status.Volume{VolumeInfo: info}
		if pool, ok := ashlar.ImagePool(v.Name); ok {
			v.Images = document.Count(tx, ashlar.ImageDocument(pool, ""))
		} else {
			v.Snapshots = snapshot.Count(tx, v.ID)
			v.Snapdir, _ = snapshot.SnapdirOf(tx, &info) // every operation on the volume reports a damaged root
		}
		f.Volumes = append(f.Volumes, v)
	}
	return err
}

func setVolumeEvent(_ meta.Tx, m *wire.SetVolume) wire.Event {
	var d audit.Details
	d.Addf(m.Rename != "", "name %s", m.Rename)
	d.Addf(m.Pool != "", "pool %s", m.Pool)
	p := m.Policy
	d.Addf(p.ChunkSize != 0 && (m.Update || p != ashlar.DefaultPolicy), "chunk size %d, stripe width %d, stripe unit %d", p.ChunkSize, p.StripeWidth, p.StripeUnit)
	return d.Event(wire.EventVolume, m.Name, audit.Verb(!m.Update, "created"))
}

func setSnapdirEvent(_ meta.Tx, m *wire.SetSnapdir) wire.Event {
	var d audit.Details
	d.Addf(m.Visible, "snapdir %s", report.SnapdirVisible)
	d.Addf(!m.Visible, "snapdir %s", report.SnapdirHidden)
	return d.Event(wire.EventVolume, m.Volume, "changed")
}

func deleteVolumeEvent(_ meta.Tx, m *wire.DeleteVolume) wire.Event {
	var d audit.Details
	d.Addf(m.Force, "with all its contents")
	return d.Event(wire.EventVolume, m.Name, "deleted")
}

// origins returns the paths that a chunkserver records with the chunks of
// files. They are hints for a rebuild, so they may be slightly outdated.
func (f *manager) origins(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.Origins)
	if _, err := f.l.Chunkserver(q.Session); err != nil {
		return nil, err
	}
	return leader.Query(f.l, func(tx meta.Tx) (wire.Message, error) {
		out := &wire.OriginsReply{Origins: make([]wire.Origin, len(q.Inodes))}
		for i, ino := range q.Inodes {
			if o, ok := namespace.Origin(tx, ino); ok {
				out.Origins[i] = o
			}
		}
		return out, nil
	})
}

func (f *manager) findLayerFile(_ context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.Query(f.l, func(tx meta.Tx) (wire.Message, error) {
		return filescan.FindLayer(tx, r.Msg.(*wire.FindLayerFile))
	})
}
