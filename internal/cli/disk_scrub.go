package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

type scrubOptions struct {
	wait    bool
	timeout time.Duration
}

func newDiskScrubCmd(g *global) *cobra.Command {
	var o scrubOptions
	c := &cobra.Command{
		Use: "scrub [DISK]", Short: "verify every chunk now",
		Long: `Verifies the checksum of every block on one disk, or on all, now rather than
when the background pass comes to it. Damage is mended from another copy,
counted and shown.

With --wait it waits for the end of the pass, and fails if damage was found
that could not be mended, or if not every chunk could be compared with its copies.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk scrub --wait
  ashlar disk scrub 2`,
		Args: args(0, 1),
		RunE: func(c *cobra.Command, a []string) error { return runDiskScrub(c.Context(), g, o, a) },
	}
	c.Flags().BoolVar(&o.wait, "wait", false, "wait until every chunk is verified")
	c.Flags().DurationVar(&o.timeout, "timeout", 0, "give up waiting after this long (0: never)")
	return c
}

func runDiskScrub(ctx context.Context, g *global, o scrubOptions, args []string) error {
	if o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
		defer cancel()
	}
	var disk ashlar.DiskID
	if len(args) > 0 {
		var err error
		if disk, err = parseDisk(args[0]); err != nil {
			return err
		}
	}
	return g.admin(func(a *admin.Conn) error {
		passes, err := a.StartScrub(ctx, disk)
		if err == nil && o.wait {
			b := newBar(g, "verifying chunks", 0, false)
			err = a.WaitScrub(ctx, passes, b.set)
			b.done(err)
		}
		if err != nil {
			return err
		}
		return reportScrubs(g, passes, o.wait)
	})
}

func reportScrubs(g *global, passes []*admin.Scrub, waited bool) error {
	var bad, skipped uint64
	broken := ""
	t := table.New("node", "pass", "chunks", "verified", "damaged blocks", "mended")
	for _, r := range passes {
		bad += r.Damaged - min(r.Damaged, r.Repaired)
		state := "running"
		if !r.Running {
			state = "finished"
		}
		if skipped += r.Skipped; r.Interrupted {
			state, broken = "broken off", r.Node
		}
		t.Add(table.Ref(table.Node, r.Node), state, fmt.Sprintf("%d of %d", r.Chunks, r.Total), table.Size(r.Bytes), r.Damaged, r.Repaired)
	}
	if g.json {
		if err := printJSON(g.Out, passes); err != nil {
			return err
		}
	} else {
		g.printTable(t)
	}
	if waited && bad > 0 {
		return hintf(ashlar.E("scrub", ashlar.Corrupt, "", errors.New(fmt.Sprint(bad, " damaged blocks could not be mended"))),
			"`ashlar status` says which groups lack a good copy; bring back nodes that are down")
	}
	if waited && broken != "" {
		return hintf(ashlar.E("scrub", ashlar.Unreachable, "node "+broken, errors.New("it lost its connection to the masters, or was restarted")), "run it again")
	}
	if waited && skipped > 0 {
		return hintf(ashlar.E("scrub", ashlar.NotReady, "", errors.New(fmt.Sprint(skipped, " chunks could not be compared: their groups changed hands"))), "run it again")
	}
	return nil
}
