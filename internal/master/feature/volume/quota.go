package volume

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// QuotaLog adds an event for each quota that a path loses through an operation other than wire.SetQuota.
type QuotaLog struct{ Term *leader.Term }

func (q QuotaLog) QuotasChanged(tx meta.Tx, id ashlar.SessionID, by *wire.Principal, changes []namespace.QuotaChange) error {
	s, err := session.Live(tx, id)
	if err != nil {
		return err
	}
	var removals, moves []wire.Event
	for _, c := range changes {
		e := wire.Event{Kind: wire.EventQuota, Subject: c.Path}
		limits := fmt.Sprintf("bytes %d, inodes %d", c.Limits.BytesLimit, c.Limits.InodesLimit)
		switch {
		case c.MovedTo != "":
			e.What, e.Cause = "moved to "+c.MovedTo, fmt.Sprintf("user %d renamed its directory", c.UID)
			moves = append(moves, e)
			continue
		case c.WithVolume:
			e.Cause = "its volume was deleted"
		default:
			e.Cause = fmt.Sprintf("user %d deleted or replaced its directory", c.UID)
		}
		e.What = "removed: " + limits
		removals = append(removals, e)
	}
	log := q.Term.Events(tx, nil)
	if log.By.Host = s.Name; by != nil {
		log.By.Key, log.By.KeyID = by.String(), by.ID
	}
	// Each removal needs a quota that an administrator has set. Users can rename at any rate, so
	// moves must not displace the administrators' events.
	log.Source = event.Administrators
	if err := log.Add(removals...); err != nil {
		return err
	}
	log.Source = event.Programs
	return log.Add(moves...)
}

func setQuotaEvent(tx meta.Tx, m *wire.SetQuota) wire.Event {
	var d audit.Details
	d.Addf(m.Set&wire.QuotaBytes != 0, "bytes %d", m.Bytes)
	d.Addf(m.Set&wire.QuotaInodes != 0, "inodes %d", m.Inodes)
	return d.Event(wire.EventQuota, namespace.FullPath(tx, m.Inode), audit.Verb(m.Set&wire.QuotaRemove != 0, "removed"))
}

// getQuotas serves wire.GetQuotas and wire.GetOwnerQuotas without a session, which a scrape would have to write to the log.
func (f *manager) getQuotas(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		reply, _, _, err := meta.Namespace.Evaluate(tx, &namespace.Env{}, &namespace.Call{Cred: &ashlar.Cred{Checked: true}, Body: r.Msg})
		return reply, err
	})
}
