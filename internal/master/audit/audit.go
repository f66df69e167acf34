// Package audit decides what is worth an event, and words it: operations that change the
// configuration (audit.go), documents (documents.go), and what happens to the cluster
// (gateways.go, placement.go). It goes by what is written to the state, not by what a client
// says of it, so clients of any release are logged.
//
// It runs within an evaluation, and is as pure as package meta.
package audit

import (
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Concerns tells whether an operation may be worth an event.
func Concerns(body wire.Message) bool {
	switch body.(type) {
	case *wire.SetVolume, *wire.DeleteVolume, *wire.SetPool, *wire.DeletePool, *wire.SetDisk, *wire.SetNode,
		*wire.SetScrub, *wire.SetQuota, *wire.ClearTenant, *wire.LabelTenant, *wire.PutDocuments, *wire.CreateBucket, *wire.SetBucket, *wire.DeleteBucket:
		return true
	case *wire.SetTrash, *wire.RestoreTrash, *wire.EmptyTrash, *wire.RestoreVolume, *wire.EraseVolume, *wire.ReportRestore:
		return true
	}
	return wire.ChangesSnapshots(body)
}

// Before looks at the state before an operation is evaluated. What it returns adds the events,
// and is to be called with the reply if the operation has taken effect.
func Before(log event.Log, by *wire.Holder, o *wire.Operation) (after func(reply wire.Message) error) {
	own := isOwn(by, log.By.Host)
	switch m := o.Body.(type) {
	case *wire.PutDocuments:
		changes, err := changesOf(log.Tx, m)
		return func(wire.Message) error {
			if err != nil {
				return err
			}
			return documents(log, changes, own)
		}
	case *wire.CreateBucket, *wire.SetBucket, *wire.DeleteBucket:
		return func(reply wire.Message) error { return bucket(log, m, reply, own) }
	case *wire.CreateSnapshot, *wire.DeleteSnapshot, *wire.RollbackSnapshot:
		return snapshot(log, m, own)
	case *wire.SetTrash, *wire.RestoreTrash, *wire.EmptyTrash, *wire.RestoreVolume, *wire.EraseVolume:
		return trash(log, m)
	case *wire.ReportRestore:
		e := wire.Event{Kind: wire.EventSnapshot, Subject: m.Source, What: "restore started: to " + m.Target}
		if m.Stream {
			e.Kind = wire.EventBackup
		}
		return func(wire.Message) error { return log.Add(e) }
	case *wire.LabelTenant:
		return displaced(log, o.For.ID, m)
	case *wire.ClearTenant:
		t, err := meta.Tenants(log.Tx).Get(o.For.ID)
		return func(reply wire.Message) error {
			if gone, ok := reply.(*wire.TenantAnswer); err != nil || own || !ok || !gone.Yes {
				return err
			}
			return log.Add(wire.Event{Kind: wire.EventClient, Subject: t.Label, What: "evicted from " + t.At + ": its locks were released"})
		}
	}
	return func(wire.Message) error { return log.Add(operation(log.Tx, o.Body)) }
}

// isOwn tells whether a client is part of a node, by the names that all releases give those.
// No key is believed that.
func isOwn(by *wire.Holder, name string) bool {
	role, _, ok := strings.Cut(name, " ")
	return ok && by.Kind != wire.HolderKey && (role == "gateway" || role == "nfs" || role == "s3" || role == "schedule" || role == "backup")
}

// What is done to things.
const (
	created = "created"
	changed = "changed"
	deleted = "deleted"
)

// details are the particulars of an event.
type details []string

// addf adds one if it applies.
func (d *details) addf(applies bool, format string, args ...any) {
	if applies {
		*d = append(*d, fmt.Sprintf(format, args...))
	}
}

func (d *details) event(kind, subject, what string) wire.Event {
	if len(*d) > 0 {
		what += ": " + strings.Join(*d, ", ")
	}
	return wire.Event{Kind: kind, Subject: subject, What: what}
}

// verb returns changed, unless another applies.
func verb(applies bool, other string) string {
	if applies {
		return other
	}
	return changed
}

// operation words one that says all in its message.
func operation(tx meta.Tx, body wire.Message) wire.Event {
	var d details
	switch m := body.(type) {
	case *wire.SetVolume:
		d.addf(m.Rename != "", "name %s", m.Rename)
		d.addf(m.Pool != "", "pool %s", m.Pool)
		p := m.Policy
		d.addf(p.ChunkSize != 0 && (m.Update || p != ashlar.DefaultPolicy), "chunk size %d, stripe width %d, stripe unit %d", p.ChunkSize, p.StripeWidth, p.StripeUnit)
		return d.event(wire.EventVolume, m.Name, verb(!m.Update, created))
	case *wire.DeleteVolume:
		d.addf(m.Force, "with all its contents")
		return d.event(wire.EventVolume, m.Name, deleted)
	case *wire.SetPool:
		return pool(m)
	case *wire.DeletePool:
		return d.event(wire.EventPool, m.Name, deleted)
	case *wire.SetDisk:
		d.addf(m.Drain, "drain")
		d.addf(m.Undrain, "undrain")
		d.addf(m.Force && !m.Accept, "by force")
		d.addf(m.Relabel, "labels %v", m.Labels)
		d.addf(m.Accept && !m.Force, "accepted after a restore from an older state")
		d.addf(m.Accept && m.Force, "accepted after a metadata restore, without its newer replicas")
		return d.event(wire.EventDisk, fmt.Sprint(uint32(m.Disk)), verb(m.Remove, "removed"))
	case *wire.SetScrub:
		d.addf(m.EveryMs != 0, "every %v", time.Duration(m.EveryMs)*time.Millisecond)
		d.addf(m.Off, "switched off")
		d.addf(m.Bandwidth != 0, "%d bytes a second", m.Bandwidth)
		d.addf(m.Pause, "paused")
		d.addf(m.Resume, "resumed")
		return d.event(wire.EventScrub, "schedule", changed)
	case *wire.SetNode:
		d.addf(m.Drain, "drain")
		d.addf(m.Undrain, "undrain")
		return d.event(wire.EventNode, m.Name, verb(m.Remove, "removed"))
	case *wire.SetQuota:
		d.addf(m.Set&wire.QuotaBytes != 0, "bytes %d", m.Bytes)
		d.addf(m.Set&wire.QuotaInodes != 0, "inodes %d", m.Inodes)
		return d.event(wire.EventQuota, namespace.FullPath(tx, m.Inode), verb(m.Set&wire.QuotaRemove != 0, "removed"))
	}
	panic(fmt.Sprintf("audit: no words for %T", body))
}

func pool(m *wire.SetPool) wire.Event {
	var d details
	d.addf(m.Replicas != 0, "replicas %d", m.Replicas)
	d.addf(m.WriteMin != 0, "write-min %d", m.WriteMin)
	d.addf(m.Domain != 0, "domain %v", m.Domain)
	d.addf(m.Relabel || len(m.Labels) > 0, "labels %v", m.Labels)
	d.addf(m.RepairBytes == wire.RepairDefault, "repair at the default rate")
	d.addf(m.RepairBytes != 0 && m.RepairBytes != wire.RepairDefault, "repair at %d bytes a second", m.RepairBytes)
	d.addf(m.RepairAfter != 0, "repair after %v", time.Duration(m.RepairAfter)*time.Millisecond)
	d.addf(m.Pause, "repair paused")
	d.addf(m.Resume, "repair resumed")
	return d.event(wire.EventPool, m.Name, verb(!m.Update, created))
}
