package admin

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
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
	Skipped  uint64 `json:"chunks_skipped"`  // chunks not compared, because their primary changed
	// Interrupted is set if the node restarted or its session expired before the scrub finished.
	Interrupted bool `json:"-"`

	addr   string
	disk   ashlar.DiskID
	passes uint64 // the node's count of completed passes at the start
}

// StartScrub starts verifying every checksum on a disk, or on all disks if disk is 0. Damaged
// blocks are repaired from another replica. StartScrub returns a [Scrub] for each node involved. It
// fails with [ashlar.Unreachable] if one of these nodes is down.
func (c *Conn) StartScrub(ctx context.Context, disk ashlar.DiskID) ([]*Scrub, error) {
	st, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	var only ashlar.DiskStatus
	if disk != 0 {
		if only, err = FindDisk(st, disk); err != nil {
			return nil, err
		}
	}
	var scrubs []*Scrub
	for _, n := range st.Nodes {
		if only.Node != "" && n.Name != only.Node {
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
		if err := pause(ctx, pollInterval); err != nil {
			return err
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
