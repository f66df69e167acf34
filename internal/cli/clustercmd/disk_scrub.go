package clustercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type scrubOptions struct {
	wait    bool
	timeout time.Duration
}

func newDiskScrubCmd(inv *command.Invocation) *cobra.Command {
	var o scrubOptions
	c := &cobra.Command{
		Use: "scrub [DISK]", Short: "verify the checksums of all data now",
		Long: `Verifies checksums, and repairs damaged blocks from another replica. A node that
is still running a manual scrub adds the requested data to that scrub.

With DISK, the scrub compares that disk's in-sync replicas with those on other
disks. Without DISK, it verifies all disks, and fails if a chunkserver is down.

This scrub runs at full speed. Ashlar also scrubs all data automatically and
slowly: see "ashlar scrub status".

With --wait, the command shows the progress until the scrub ends. It then fails
if a damaged block could not be repaired, or if some data could not be verified.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk scrub --wait
  ashlar disk scrub 2`,
		Args: command.Args(0, 1),
		RunE: func(c *cobra.Command, a []string) error { return runDiskScrub(c.Context(), inv, o, a) },
	}
	c.Flags().BoolVar(&o.wait, "wait", false, "wait until the scrub ends")
	c.Flags().DurationVar(&o.timeout, "timeout", 0, "stop waiting after this time (0 means no limit)")
	return c
}

func runDiskScrub(ctx context.Context, inv *command.Invocation, o scrubOptions, args []string) error {
	if o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
		defer cancel()
	}
	var disk ashlar.DiskID
	if len(args) > 0 {
		var err error
		if disk, err = ParseDisk(args[0]); err != nil {
			return err
		}
	}
	return inv.Admin(func(a *admin.Conn) error {
		began := time.Now()
		passes, err := a.StartScrub(ctx, disk)
		if err == nil && o.wait {
			b := command.NewBar(inv, "verifying chunks", 0, false)
			err = a.WaitScrub(ctx, passes, b.Set)
			b.Done(err)
		}
		if err != nil {
			return err
		}
		if err := reportScrubs(inv, passes, o.wait); err != nil || !o.wait || disk == 0 {
			return err
		}
		return a.CheckScrubbed(ctx, disk, began)
	})
}

func reportScrubs(inv *command.Invocation, passes []*admin.Scrub, waited bool) error {
	var bad, skipped uint64
	broken := ""
	t := table.New("node", "pass", "chunks", "verified", "damaged blocks", "repaired")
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
	if inv.JSON {
		if err := command.PrintJSON(inv.Out, passes); err != nil {
			return err
		}
	} else {
		inv.PrintTable(t)
	}
	if waited && bad > 0 {
		return cmderr.Hintf(command.Failf(ashlar.Corrupt, "the scrub found %d damaged blocks that could not be repaired", bad),
			"start any nodes that are down and scrub again; if the damage remains, restore or delete the affected files, which `ashlar lost blocks` lists; then remove the damaged files from the trash with ashlar trash empty VOLUME:/PATH --force")
	}
	if waited && broken != "" {
		return cmderr.Hintf(command.Failf(ashlar.Unreachable, "the scrub of node %s was interrupted: the node restarted, or lost its connection to the masters", broken), "run the scrub again")
	}
	if waited && skipped > 0 {
		return cmderr.Hintf(command.Failf(ashlar.NotReady, "the scrub is incomplete: %d chunks could not be compared, because their placement groups or shards were unavailable or kept changing", skipped),
			"wait until `ashlar status` shows no problem, then run the scrub again")
	}
	return nil
}
