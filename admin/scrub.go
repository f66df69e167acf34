package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Scrub is the progress of a scrub on one node. A scrub verifies the checksums of the stored chunks
// to detect bit rot.
type Scrub struct {
	Node     string `json:"node"`            // name of the node
	Running  bool   `json:"running"`         // the scrub has not finished
	Chunks   uint64 `json:"chunks"`          // chunks verified so far
	Total    uint64 `json:"chunks_total"`    // chunks to verify
	Bytes    uint64 `json:"bytes"`           // bytes verified so far
	Damaged  uint64 `json:"blocks_damaged"`  // blocks found damaged
	Repaired uint64 `json:"blocks_repaired"` // damaged blocks repaired from another replica
	Skipped  uint64 `json:"chunks_skipped"`  // chunks not compared, because their placement group was unavailable
	// Interrupted is set if the node restarted or its session expired before the scrub finished.
	Interrupted bool `json:"-"`

	addr   string
	disk   ashlar.DiskID
	passes uint64 // the node's count of completed passes at the start
}

// StartScrub starts verifying every checksum on a disk, or on all disks if disk is 0. Damaged
// blocks are repaired from another replica. The primary of each placement group verifies all its
// replicas, so the scrub of one disk can involve several nodes. StartScrub returns a [Scrub] for each.
// It fails with [ashlar.Unreachable] if one of these nodes is down.
func (c *Conn) StartScrub(ctx context.Context, disk ashlar.DiskID) ([]*Scrub, error) {
	st, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	var involved map[string]bool
	if disk != 0 {
		if involved, err = nodesToScrub(st, disk); err != nil {
			return nil, err
		}
	}
	var scrubs []*Scrub
	for _, n := range st.Nodes {
		if disk != 0 && !involved[n.Name] {
			continue
		}
		if !n.Alive {
			return nil, cmderr.Hintf(ashlar.E("scrub", ashlar.Unreachable, "node "+n.Name, nil), "start the node, or scrub the disks of the other nodes individually")
		}
		s := &Scrub{Node: n.Name, addr: n.Addr, disk: disk}
		if err := c.askScrub(ctx, s, true); err != nil {
			return nil, err
		}
		scrubs = append(scrubs, s)
	}
	return scrubs, nil
}

// nodesToScrub returns the node of a disk, and the nodes of the primaries of its groups.
func nodesToScrub(st *report.Status, disk ashlar.DiskID) (map[string]bool, error) {
	d, err := FindDisk(st, disk)
	nodes := map[string]bool{d.Node: true}
	for _, g := range st.Groups {
		if !slices.ContainsFunc(g.Members, func(m report.MemberStatus) bool { return m.Disk == d.ID }) {
			continue
		}
		for _, m := range g.Members {
			nodes[m.Node] = nodes[m.Node] || m.Primary
		}
	}
	return nodes, err
}

// CheckScrubbed fails with [ashlar.NotReady] unless every replica on a disk has been scrubbed since a
// time. A scrub misses a replica that is out of sync, or whose primary changes.
func (c *Conn) CheckScrubbed(ctx context.Context, disk ashlar.DiskID, since time.Time) error {
	st, err := c.Status(ctx)
	if err != nil || st.Scrub == nil {
		return err
	}
	d, err := FindDisk(st, disk)
	if err != nil || d.Groups == 0 || !d.LastScrub.IsZero() && d.ScrubAge <= time.Since(since).Seconds() {
		return err
	}
	return cmderr.Hintf(ashlar.E("scrub", ashlar.NotReady, fmt.Sprintf("disk %d", disk), errors.New(
		"the scrub missed some replicas: they are out of sync, or their primary changed or was busy with another scrub")),
		"wait until `ashlar status` shows no problem with this disk, then run the scrub again")
}

// ScrubSettings are changes to the automatic scrub. Zero values leave a setting unchanged.
type ScrubSettings struct {
	// Every is the time between two scrubs of the same data, from a second to 365 days. Setting it
	// switches the scrub on.
	Every time.Duration
	// Off switches the automatic scrub off, together with the warning about overdue scrubs.
	Off bool
	// Bandwidth limits how fast each disk scrubs the groups that it leads, in bytes per second.
	Bandwidth uint64
}

// SetScrub changes the automatic scrub of the whole cluster. [report.Status] reports the settings.
func (c *Conn) SetScrub(ctx context.Context, s ScrubSettings) error {
	if s.Every != 0 && s.Every < time.Second {
		return ashlar.E("change the scrub settings", ashlar.Invalid, "", errors.New("the period must be between 1 second and 365 days"))
	}
	return c.wire().Do(ctx, &wire.SetScrub{EveryMs: uint64(s.Every.Milliseconds()), Off: s.Off, Bandwidth: s.Bandwidth}, nil)
}

// PauseScrub pauses the automatic scrub within seconds. It does not affect [Conn.StartScrub].
func (c *Conn) PauseScrub(ctx context.Context) error {
	return c.wire().Do(ctx, &wire.SetScrub{Pause: true}, nil)
}

// ResumeScrub continues the automatic scrub where [Conn.PauseScrub] stopped it.
func (c *Conn) ResumeScrub(ctx context.Context) error {
	return c.wire().Do(ctx, &wire.SetScrub{Resume: true}, nil)
}

// WaitScrub updates the results of [Conn.StartScrub] until every scrub has finished. Finding damage
// is not an error, so check the fields afterwards. The progress function receives numbers of chunks
// and may be nil.
func (c *Conn) WaitScrub(ctx context.Context, scrubs []*Scrub, progress func(done, total uint64)) error {
	for {
		running, done, total := false, uint64(0), uint64(0)
		for _, s := range scrubs {
			if s.Running {
				if err := c.askScrub(ctx, s, false); err != nil {
					return err
				}
			}
			running, done, total = running || s.Running, done+s.Chunks, total+s.Total
		}
		if progress != nil {
			progress(done, total)
		}
		if !running {
			return nil
		}
		if !clock.Sleep(ctx, clock.Real, pollInterval) {
			return ctx.Err()
		}
	}
}

// askScrub updates s from its node, after starting a pass if start is set.
func (c *Conn) askScrub(ctx context.Context, s *Scrub, start bool) error {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	var r wire.ScrubReply
	if err := c.wire().Ask(ctx, s.addr, &wire.Scrub{Start: start, Disk: s.disk}, &r); err != nil {
		return fmt.Errorf("scrub request to node %s failed: %w", s.Node, err)
	}
	if start {
		s.passes = r.Passes
	}
	s.Running, s.Chunks, s.Total, s.Bytes = r.Running, r.Chunks, r.Total, r.Bytes
	s.Damaged, s.Repaired, s.Skipped = r.Damaged, r.Repaired, r.Skipped
	s.Interrupted = !start && !r.Running && r.Passes <= s.passes
	return nil
}
