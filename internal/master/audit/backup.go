package audit

import (
	"github.com/ashlarfs/ashlar/internal/wire"
)

// backupRequests returns the events for the work that a user has requested of a backup job.
func (c *change) backupRequests() (out []wire.Event) {
	was, now := decode[struct {
		Requests struct{ Backup, Full, Prepare, Verify int }
	}](c)
	add := func(requested bool, what string) {
		if requested {
			out = append(out, wire.Event{Kind: c.kind, Subject: c.subject, What: what + " requested"})
		}
	}
	full := now.Requests.Full != was.Requests.Full
	add(now.Requests.Prepare != was.Requests.Prepare, "new store")
	add(full, "full backup")
	add(now.Requests.Backup != was.Requests.Backup && !full, "backup")
	add(now.Requests.Verify != was.Requests.Verify, "verification")
	return out
}

// backupOutcomes returns the events for what a node has recorded about a backup job.
func (c *change) backupOutcomes() []wire.Event {
	was, now := decode[struct {
		Backup, Verify struct{ Error string }
		NeedsFull      bool `json:"needs_full"`
		Damage         []struct{ Object, Problem string }
	}](c)
	out := trouble(wire.EventBackup, c.subject, was.Backup.Error, now.Backup.Error, "is failing", "works again")
	out = append(out, trouble(wire.EventBackup, c.subject, was.Verify.Error, now.Verify.Error, "cannot be verified", "can be verified again")...)
	if now.NeedsFull && !was.NeedsFull && len(now.Damage) > 0 {
		out = append(out, wire.Event{Kind: wire.EventBackup, Subject: c.subject, What: "has a damaged backup", Cause: now.Damage[0].Object + ": " + now.Damage[0].Problem})
	}
	return out
}
