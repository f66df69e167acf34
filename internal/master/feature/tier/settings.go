package tier

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/tiering"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// settings returns the rows of the administrator's operations.
func (f *Manager) settings() []leader.Operation {
	return []leader.Operation{
		row(f, &wire.SetTier{}, setEvent, func(c *tiering.Cluster, m *wire.SetTier) (placement.Tier, error) { return c.Change(m, false) }),
		row(f, &wire.ForceTier{}, func(tx meta.Tx, m *wire.ForceTier) wire.Event { return setEvent(tx, &m.SetTier) },
			func(c *tiering.Cluster, m *wire.ForceTier) (placement.Tier, error) { return c.Change(&m.SetTier, true) }),
		row(f, &wire.FlushTier{}, flushEvent, (*tiering.Cluster).Flush),
		row(f, &wire.RemoveTier{}, removeEvent, (*tiering.Cluster).Remove),
	}
}

// row returns the row of a request. decide returns the tier's next settings, or refuses the request.
func row[M wire.Message](f *Manager, request M, event func(meta.Tx, M) wire.Event, decide func(*tiering.Cluster, M) (placement.Tier, error)) leader.Operation {
	return leader.Operation{
		Request: request,
		Apply: leader.Apply(func(tx meta.Tx, now int64, m M) (string, error) {
			v, err := placement.Load(tx)
			if err != nil {
				return "", err
			}
			t, err := decide(f.Cluster(v, f.l.Facts(v)), m)
			if err == nil {
				tiering.Store(tx, now, t)
			}
			return "change a tier", err
		}),
		Audit: audit.Event(event),
		Wakes: &f.term.Wakeups.Placement,
	}
}

func setEvent(_ meta.Tx, m *wire.SetTier) wire.Event {
	var d audit.Details
	d.Addf(true, "tier with code %v", m.Code)
	d.Addf(len(m.Labels) > 0, "labels %v", m.Labels)
	d.Addf(true, "after %v", time.Duration(m.AfterMs)*time.Millisecond)
	d.Addf(m.Compress, "compressed")
	return d.Event(wire.EventPool, m.Pool, "changed")
}

func flushEvent(_ meta.Tx, m *wire.FlushTier) wire.Event {
	return wire.Event{Kind: wire.EventPool, Subject: m.Pool, What: "changed: tier flush started"}
}

func removeEvent(_ meta.Tx, m *wire.RemoveTier) wire.Event {
	return wire.Event{Kind: wire.EventPool, Subject: m.Pool, What: "changed: tier turned off"}
}
