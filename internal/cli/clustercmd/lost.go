package clustercmd

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewLost returns `ashlar lost`.
func NewLost(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("lost", "recover when every replica of some data is lost",
		`If all up-to-date replicas of a placement group are gone, its data is
unavailable, and programs that use it wait. These commands list the affected
files and images, and let the cluster continue without the lost disks.

Try to bring one of the disks back first. See operations/lost-data.md.`,
		`  ashlar lost list
  ashlar lost accept 3 5`,
		newLostListCmd(inv), newLostAcceptCmd(inv), newLostHistoryCmd(inv), newLostForgetCmd(inv), newLostBlocksCmd(inv), newLostSalvageCmd(inv), newLostAcknowledgeCmd(inv))
}

func parseLoss(s string) (uint32, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(s), 10, 32)
	if err != nil || n == 0 {
		return 0, cmderr.Usagef("%q is not the number of a loss; run `ashlar lost history` to see the numbers", s)
	}
	return uint32(n), nil
}

func completeLoss(inv *command.Invocation) cobra.CompletionFunc {
	return inv.CompleteFirst(func(ctx context.Context, conn *admin.Conn) (names []string, err error) {
		all, err := conn.Losses(ctx)
		for _, l := range all {
			names = append(names, fmt.Sprint(l.ID))
		}
		return names, err
	})
}

func newLostListCmd(inv *command.Invocation) *cobra.Command {
	var limit uint64
	c := &cobra.Command{
		Use: "list [LOSS]", Short: "list the files and images that have unavailable or lost data",
		Long: `Lists the files, snapshots, images and S3 objects that use a placement group or
a shard set which is unavailable now. A file with hard links appears under each
name. The command searches the metadata of all files, which takes a while in a
large cluster. It changes nothing.

With LOSS, it prints the list that was recorded when that loss was accepted.
"ashlar lost history" shows the numbers. The column LOST counts the bytes that
can no longer be read. OUTDATED counts the bytes that may read as older contents
or as zeros.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar lost list
  ashlar lost list 1 -json > lost-files.json`,
		Args: command.Args(0, 1), ValidArgsFunction: completeLoss(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if len(a) == 0 {
				return inv.Admin(func(conn *admin.Conn) error { return listUnavailable(c.Context(), inv, conn, limit) })
			}
			id, err := parseLoss(a[0])
			if err != nil {
				return err
			}
			return inv.Admin(func(conn *admin.Conn) error {
				loss, err := conn.Loss(c.Context(), id)
				if err != nil {
					return err
				}
				return listLost(c.Context(), inv, conn, loss, limit)
			})
		},
	}
	c.Flags().Uint64Var(&limit, "limit", 0, "stop after this many entries (0 means no limit)")
	return c
}

func listUnavailable(ctx context.Context, inv *command.Invocation, conn *admin.Conn, limit uint64) (err error) {
	st, err := conn.Status(ctx)
	if err != nil {
		return err
	}
	groups, disks := admin.UnavailableGroups(st)
	p := &affectedPrinter{inv: inv, limit: limit}
	find, sets := conn.FindFiles, 0
	for _, t := range st.Tiers {
		find, sets = conn.FindUnavailableFiles, sets+t.Sets.Unavailable
	}
	if len(groups)+sets == 0 {
		inv.Sayf("no data is unavailable; `ashlar lost history` lists earlier losses")
		return p.finish()
	}
	b := command.NewBar(inv, "searching files", 0, false)
	err = find(ctx, groups, p.add, b.Set)
	if b.Done(err); err != nil {
		return err
	}
	if err := p.finish(); err != nil {
		return err
	}
	switch {
	case p.cut:
	case sets > 0:
		inv.Sayf("%d files use the %s and %s; `ashlar status` names the disks that the sets need", p.count, command.Count(len(groups), "unavailable placement group"), command.Count(sets, "unavailable shard set"))
	default:
		inv.Sayf("%d files use the %d unavailable placement groups", p.count, len(groups))
	}
	if len(disks) > 0 {
		inv.Sayf("these groups need their disks: %s; `ashlar status` says how to bring them back; if all of those are permanently lost: ashlar lost accept %s", diskNumbers(disks, ", "), diskNumbers(disks, " "))
	}
	return nil
}

func listLost(ctx context.Context, inv *command.Invocation, conn *admin.Conn, loss *report.Loss, limit uint64) error {
	p := &affectedPrinter{inv: inv, limit: limit, recorded: true}
	if err := conn.LostFiles(ctx, loss, p.add, nil); err != nil {
		return err
	}
	if err := p.finish(); err != nil {
		return err
	}
	if !loss.Accepted {
		inv.Sayf("loss %d has not taken effect, and its list may be incomplete", loss.ID)
	}
	return nil
}

func diskNumbers(disks []ashlar.DiskID, separator string) string {
	numbers := make([]string, len(disks))
	for i, d := range disks {
		numbers[i] = fmt.Sprint(uint32(d))
	}
	return strings.Join(numbers, separator)
}

// affectedRows is the most rows that are held in memory and printed as one table.
const affectedRows = 1000

// affectedPrinter prints a list of any length as tables, or as one JSON array.
type affectedPrinter struct {
	inv      *command.Invocation
	limit    uint64
	recorded bool

	count uint64
	cut   bool // the limit was reached
	rows  *table.Table
	err   error
}

// add prints a file, and reports whether to continue.
func (p *affectedPrinter) add(f report.AffectedFile) bool {
	if p.cut = p.limit > 0 && p.count == p.limit; p.cut {
		return false
	}
	if p.count++; p.inv.JSON {
		before := ",\n"
		if p.count == 1 {
			before = "[\n"
		}
		var b []byte
		if b, p.err = json.Marshal(f); p.err == nil {
			_, p.err = fmt.Fprintf(p.inv.Out, "%s  %s", before, b)
		}
		return p.err == nil
	}
	name := f.Text()
	if f.Type == report.NameNone {
		name = fmt.Sprintf("inode %d", uint64(f.Inode))
	}
	if p.recorded {
		p.addRow([]string{"type", "size", "lost", "outdated", "name"}, f.Type, table.Size(f.Size), table.Size(f.Lost), table.Size(f.Outdated), name)
	} else {
		p.addRow([]string{"type", "size", "unavailable", "name"}, f.Type, table.Size(f.Size), table.Size(f.Unavailable), name)
	}
	return true
}

func (p *affectedPrinter) addRow(columns []string, cells ...any) {
	if p.rows == nil {
		p.rows = table.New(columns...)
	}
	if p.rows.Add(cells...); len(p.rows.Rows) == affectedRows {
		p.flush()
	}
}

func (p *affectedPrinter) flush() {
	if p.rows != nil {
		p.inv.PrintTable(p.rows)
		p.rows = nil
	}
}

func (p *affectedPrinter) finish() error {
	switch p.flush(); {
	case p.err != nil:
	case p.inv.JSON && p.count == 0:
		_, p.err = fmt.Fprintln(p.inv.Out, "[]")
	case p.inv.JSON:
		_, p.err = fmt.Fprintln(p.inv.Out, "\n]")
	case p.cut:
		p.inv.Sayf("the list continues after these %d entries", p.count)
	}
	return p.err
}

func newLostHistoryCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "history", Short: "list the recorded losses of data",
		Long: `Lists the losses that "ashlar lost accept" and "ashlar disk accept" have
recorded. "ashlar lost list LOSS" prints the affected files. A loss in the state
"unfinished" has not taken effect, because its command is running, was
interrupted or failed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar lost history
  ashlar lost history -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, _ []string) error {
			losses, err := conn.Losses(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, losses)
			}
			t := table.New("loss", "time", "state", "disks", "groups given up", "groups outdated", "files")
			for _, l := range losses {
				state, older := "unfinished", l.OlderReplicas()
				if l.Accepted {
					state = "accepted"
				}
				t.Add(l.ID, l.Time.Local().Format(time.DateTime), state, diskNumbers(l.Disks, ","), len(l.Groups)-older, older, l.Files)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newLostForgetCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "forget LOSS", Short: "delete the record of a loss and its list of files",
		Long: `Deletes the record of a loss and its list of affected files. The files do not
change. The list cannot be recreated, so first restore or delete all files in
it, or save it with "ashlar lost list LOSS -json".

In a pool with a cold tier, this also deletes the shards of the lost placement
groups. Until then, "ashlar inspect rebuild" can recover encoded data from them.
If the cluster has a cold tier, you therefore need --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar lost forget 1
  ashlar lost list 1 -json > lost-files.json && ashlar lost forget 1`,
		Args: command.Args(1, 1), ValidArgsFunction: completeLoss(inv),
		RunE: func(c *cobra.Command, a []string) error {
			id, err := parseLoss(a[0])
			if err != nil {
				return err
			}
			return inv.Admin(func(conn *admin.Conn) error {
				if !force {
					if err := checkNoShardsOfLoss(c.Context(), conn, id); err != nil {
						return err
					}
				}
				b := command.NewBar(inv, "deleting the list", 0, false)
				err := conn.ForgetLoss(c.Context(), id, b.Set)
				if b.Done(err); err == nil {
					inv.Sayf("deleted the record of loss %d", id)
				}
				return err
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "confirm the deletion of the lost placement groups' shards")
	return c
}

// checkNoShardsOfLoss fails if a cold tier may have shards of the groups that a loss has given up.
func checkNoShardsOfLoss(ctx context.Context, conn *admin.Conn, id uint32) error {
	loss, err := conn.Loss(ctx, id)
	if err != nil {
		return err
	}
	st, err := conn.Summary(ctx)
	givenUp := len(loss.Groups) - loss.OlderReplicas()
	if err != nil || len(st.Tiers) == 0 || !loss.Accepted || givenUp == 0 {
		return err
	}
	return cmderr.NeedsForcef(command.Failf(ashlar.Conflict, "forgetting loss %d permanently deletes the cold tier's shards of its %s", id, command.Count(givenUp, "placement group")),
		"first recover the encoded data with `ashlar inspect rebuild`")
}
