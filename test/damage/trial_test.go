//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// trial is one start of a damaged cluster.
type trial struct {
	Trees     []tree
	Content   content
	NotBefore time.Time
	BootID    string
	Delays    delays
	// WantPrimary checks the scenario itself: the victim must become the primary of most groups.
	WantPrimary bool
	// LostDisk is a disk of the victim whose files are all gone. Every other disk must serve.
	LostDisk string
	// MayDrain allows the masters to drain a disk of the victim because of its damaged blocks.
	MayDrain bool
	// ChangeFirst changes the files and images before they are read, so that the changes meet the damage.
	ChangeFirst bool
	// DrainFirst drains another node before the data is read.
	DrainFirst bool
	// Restore is the kind of metadata restore that starts the cluster, if any.
	Restore restoreKind
}

// start starts the cluster. It runs in a synctest bubble.
func (t *trial) start(dir string, level slog.Level) (*cluster, error) {
	time.Sleep(time.Until(t.NotBefore))
	c, err := newCluster(t.Trees, t.BootID, dir, level)
	if err != nil {
		return nil, err
	}
	if t.Restore != noRestore {
		return c, t.restore(c)
	}
	return c, c.start(t.Delays)
}

// run starts the cluster and checks it.
func (t *trial) run(dir string, level slog.Level) error {
	c, err := t.start(dir, level)
	if err != nil {
		return err
	}
	verify := func(ctx context.Context) error { return t.Content.verify(ctx, c.client) }
	steps := []step{
		{"changes", func(ctx context.Context) error { return t.change(ctx, c) }},
		{"drain", func(ctx context.Context) error { return t.drain(ctx, c) }},
		{"read from the victim alone", func(ctx context.Context) error { return t.readAlone(ctx, c) }},
		{"first read", verify},
		{"choice of primaries", func(ctx context.Context) error { return t.checkPrimaries(ctx, c) }},
		{"recovery", func(ctx context.Context) error { return c.await(ctx, redundant) }},
		{"scrub of the masters", func(ctx context.Context) error {
			return c.await(ctx, func(st *wire.Status) error { return errors.Join(c.scrubMasters(ctx), redundant(st)) })
		}},
		{"scrub", func(ctx context.Context) error { _, err := c.scrub(ctx); return err }},
		{"second scrub", func(ctx context.Context) error {
			n, err := c.scrub(ctx)
			if n > 0 {
				return fmt.Errorf("%d blocks are still damaged", n)
			}
			return err
		}},
		{"the victim's roles", func(ctx context.Context) error { return t.checkRoles(ctx, c) }},
		{"write", func(ctx context.Context) error {
			image := "clone"
			if t.Content.Images[image] == nil {
				image = "image"
			}
			return errors.Join(t.Content.writeFile(ctx, c.client, "wide/new", 0, 100), t.Content.writeImage(ctx, c.client, image, 512, 100*kib))
		}},
	}
	// Every replica is the only one of its group while one of the nodes is down. The victim stops
	// last, so that its replicas are read before a restart can resynchronize them.
	for _, n := range c.nodes[victim+1:] {
		steps = append(steps, step{"read without " + n.name, func(ctx context.Context) error {
			if err := errors.Join(n.stop(), c.elect(ctx, c.nodes[victim]), verify(ctx)); err != nil {
				return err
			}
			if err := n.start(0); err != nil {
				return err
			}
			return c.await(ctx, redundant)
		}})
	}
	steps = append(steps, step{"read without the victim", func(ctx context.Context) error {
		return errors.Join(c.nodes[victim].stop(), verify(ctx))
	}}, step{"shutdown", c.stop})
	for _, s := range steps {
		c.log.Info("=== " + s.name)
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		err := s.run(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// readAlone lets the victim find its damage before the other replicas return. Reads may fail, but must not be wrong (I-15).
func (t *trial) readAlone(ctx context.Context, c *cluster) error {
	if t.Delays != victimAlone {
		return nil
	}
	if err := t.Content.verifyReadable(ctx, c.client); err != nil {
		return err
	}
	return c.await(ctx, redundant)
}

func (t *trial) checkPrimaries(ctx context.Context, c *cluster) error {
	if !t.WantPrimary {
		return nil
	}
	st, err := c.client.Admin().Status(ctx)
	if err != nil {
		return err
	}
	led := 0
	for _, g := range st.Groups {
		if slices.ContainsFunc(g.Members, func(m wire.MemberStatus) bool { return m.Primary && m.Node == nodeNames[victim] }) {
			led++
		}
	}
	if 4*led < 3*len(st.Groups) {
		return fmt.Errorf("the victim is the primary of only %d of %d groups, so the scenario misses faults: adjust its delays", led, len(st.Groups))
	}
	return nil
}

// checkRoles checks that the victim has its certificate, shows its history and serves its
// disks. Status must report a lost disk.
func (t *trial) checkRoles(ctx context.Context, c *cluster) error {
	n := c.nodes[victim]
	if n.ring.Credential() == nil {
		return errors.New("the node has no certificate")
	}
	span := &wire.GetHistory{From: (time.Now().Unix()/10 - 100) * 10, Step: 10, Count: 101}
	if err := plumbing.Wire(c.client.Admin()).Ask(ctx, n.addr(), span, &wire.HistoryReply{}); err != nil {
		return err
	}
	return c.await(ctx, func(st *wire.Status) error {
		for _, dir := range n.disks {
			serves := slices.ContainsFunc(st.Disks, func(d wire.DiskStatus) bool {
				return d.Node == n.name && d.Path == dir && (d.State == "ok" || t.MayDrain && d.Drained != "")
			})
			reported := slices.ContainsFunc(st.Problems, func(p wire.Problem) bool { return p.Node == n.name && strings.Contains(p.What, dir) })
			if !serves && (dir != t.LostDisk || !reported) {
				return fmt.Errorf("disk %s does not serve; problems: %+v", dir, st.Problems)
			}
		}
		return redundant(st)
	})
}
