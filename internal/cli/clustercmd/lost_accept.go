package clustercmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

type lostAcceptOptions struct {
	yes, useOlder, discardOlder bool
}

func newLostAcceptCmd(inv *command.Invocation) *cobra.Command {
	var o lostAcceptOptions
	c := &cobra.Command{
		Use: "accept DISK...", Short: "continue without lost disks: use older replicas, or give the data up",
		Long: `Declares disks permanently lost, although they hold the last up-to-date replicas
of some placement groups. This loses data and cannot be undone. Without --yes,
the command only shows what it would do.

The command first records all affected files, for "ashlar lost list LOSS". Then
it gives up these groups and removes the disks from the cluster. Reads and
writes of the lost parts of a file fail with an I/O error, until you delete the
file or replace it. The other parts stay readable.

If an older replica of a group survives on another disk, you must choose. With
--use-older, the group continues with that replica, and the affected files may
contain older contents or zeros. With --discard-older, the group is given up.

If the command is interrupted, run it again.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar lost accept 3 5
  ashlar lost accept 3 5 --yes
  ashlar lost accept 3 --use-older --yes`,
		Args: command.Args(1, -1),
		ValidArgsFunction: func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			return inv.CompleteWhy(c, []string{"disk"}, word)
		},
		RunE: func(c *cobra.Command, a []string) error {
			if o.useOlder && o.discardOlder {
				return cmderr.Usagef("give either --use-older or --discard-older")
			}
			disks := make([]ashlar.DiskID, len(a))
			for i := range a {
				var err error
				if disks[i], err = ParseDisk(a[i]); err != nil {
					return err
				}
			}
			return inv.Admin(func(conn *admin.Conn) error { return o.run(c.Context(), inv, conn, disks) })
		},
	}
	c.Flags().BoolVar(&o.yes, "yes", false, "confirm the permanent loss of data")
	c.Flags().BoolVar(&o.useOlder, "use-older", false, "continue with an older replica where one survives")
	c.Flags().BoolVar(&o.discardOlder, "discard-older", false, "give a group up even if an older replica survives")
	return c
}

func (o lostAcceptOptions) run(ctx context.Context, inv *command.Invocation, conn *admin.Conn, disks []ashlar.DiskID) error {
	plan, err := conn.PlanLoss(ctx, disks)
	if err != nil {
		return err
	}
	if err := sayLostSets(ctx, inv, conn, disks); err != nil {
		return err
	}
	if len(plan.Groups) == 0 {
		return cmderr.Hintf(command.Failf(ashlar.Conflict, "nothing to accept: every placement group has an up-to-date replica on a disk that you did not name"),
			"`ashlar lost list` names the disks that unavailable data needs; to remove a disk that no data needs: ashlar disk remove --force %d", plan.Disks[0])
	}
	if o.discardOlder {
		for i := range plan.Groups {
			plan.Groups[i].Older, plan.Groups[i].Partial = 0, false
		}
	}
	if undecided := plan.OlderReplicas() > 0 && !o.useOlder; undecided || !o.yes {
		return o.refuse(inv, plan, undecided)
	}
	b := command.NewBar(inv, "recording the affected files", 0, false)
	loss, err := conn.AcceptLoss(ctx, plan, b.Set)
	if b.Done(err); err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, loss)
	}
	older := loss.OlderReplicas()
	inv.Sayf("gave up %d placement groups, continued %d with an older replica, and removed the disks: %s", len(loss.Groups)-older, older, diskNumbers(loss.Disks, ", "))
	return reportLoss(ctx, inv, conn, loss)
}

// sayLostSets says how many shard sets would lose their data with some disks.
func sayLostSets(ctx context.Context, inv *command.Invocation, conn *admin.Conn, disks []ashlar.DiskID) error {
	st, err := conn.Summary(ctx)
	if err != nil || len(st.Tiers) == 0 {
		return err
	}
	e, err := conn.Explain(ctx, admin.ExplainQuery{LostDisks: disks[:min(len(disks), admin.ExplainLostMax)]})
	if err != nil {
		return err
	}
	for _, t := range e.Tiers {
		if t.Lost.Gone > 0 {
			inv.Sayf("without these disks, %s of pool %s would have too few shards, and their data would be lost; "+
				"the record of a loss does not list these files, so first save the output of `ashlar lost list`", command.Count(t.Lost.Gone, "shard set"), t.Pool)
		}
	}
	return nil
}

// refuse shows a plan, and returns the error that asks for consent.
func (o lostAcceptOptions) refuse(inv *command.Invocation, plan *report.Loss, undecided bool) error {
	older, partial := plan.OlderReplicas(), 0
	for _, group := range plan.Groups {
		if group.Partial {
			partial++
		}
	}
	if inv.JSON {
		if err := command.PrintJSON(inv.Out, plan); err != nil {
			return err
		}
	}
	if n := len(plan.Groups) - older; n > 0 {
		inv.Sayf("%d placement groups would be given up: their data could never be read again", n)
	}
	if older > 0 {
		inv.Sayf("%d placement groups have an older replica: data that was written after it went offline would read as older contents or zeros", older)
	}
	if partial > 0 {
		inv.Sayf("%d of these replicas were still being created, so they lack old data too", partial)
	}
	inv.Sayf("these disks would be removed: %s; `ashlar lost list` lists the affected files", diskNumbers(plan.Disks, ", "))
	err := command.Failf(ashlar.Conflict, "nothing was changed, because the loss of data needs your confirmation")
	command := "ashlar lost accept " + diskNumbers(plan.Disks, " ")
	switch {
	case undecided:
		return cmderr.Hintf(err, "to continue with the older replicas: %[1]s --use-older --yes; to give their data up too: %[1]s --discard-older --yes", command)
	case o.useOlder:
		command += " --use-older"
	case o.discardOlder:
		command += " --discard-older"
	}
	return cmderr.Hintf(&cmderr.Unconfirmed{Err: err, Advice: "continue only if the disks are permanently lost", Flags: []string{"yes"}}, "if the disks are permanently lost: %s --yes", command)
}

// lossPreview is the number of files that are shown when a loss is accepted.
const lossPreview = 20

// reportLoss shows the first affected files of an accepted loss, and how to list all.
func reportLoss(ctx context.Context, inv *command.Invocation, conn *admin.Conn, loss *report.Loss) error {
	st, err := conn.Summary(ctx)
	if err == nil && slices.ContainsFunc(st.Tiers, func(t report.TierStatus) bool { return t.Sets.Unavailable > 0 }) {
		defer inv.Sayf("encoded data is unreadable too, which the record does not show; to list its files: ashlar lost list")
	} else if err == nil && len(st.Tiers) > 0 && loss.Files > 0 {
		defer inv.Sayf("`ashlar inspect rebuild` can recover encoded data from its shards, until you run `ashlar lost forget %d --force`", loss.ID)
	}
	if loss.Files == 0 {
		inv.Sayf("recorded as loss %d: no file is affected", loss.ID)
		return nil
	}
	err = listLost(ctx, inv, conn, loss, lossPreview)
	inv.Sayf("recorded as loss %d: restore or delete the %d affected files; to list them: ashlar lost list %d", loss.ID, loss.Files, loss.ID)
	if err != nil {
		return fmt.Errorf("the loss was accepted, but listing its files failed: %w", err)
	}
	return nil
}
