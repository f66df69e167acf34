package poolcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewTier returns `ashlar tier`.
func NewTier(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("tier", "store idle data with erasure coding and compression",
		`Manages cold tiers. A pool with a cold tier erasure-codes its idle data in the
background, which needs less space than replicas. The tier can also compress
the data, and keep it on other disks. Writes always go to replicas, and small
files stay replicated.`,
		`  ashlar tier set default --code 4+2
  ashlar tier status`,
		newTierSetCmd(inv), newTierStatusCmd(inv), newTierFlushCmd(inv), newTierOffCmd(inv))
}

func newTierSetCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set POOL", Short: "give a pool a cold tier, or change its settings",
		Long: `Gives a pool a cold tier, or changes its tier. A new tier needs --code. Settings
that you do not give stay unchanged. The command prints the failures that the
pool will survive, and the tier's usable capacity.

The code K+M splits a chunk into K data shards, and adds M parity shards. A drive
holds at most one of them, and a failure domain at most M. The pool also needs
M+1 replicas. The command fails if the cluster cannot meet these rules.

  code  space  nodes x drives  survives
  2+1   1.5    3 x 1           one node
  4+2   1.5    3 x 2           one node or two drives
  4+2   1.5    6 x 1           two nodes
  8+2   1.25   5 x 2           one node or two drives

The codes 1+1 and 1+2 store two or three full copies. Use them with --labels to
move idle data from SSDs to hard disks without erasure coding.

After a change of the code or the labels, the encoded data is rewritten or moved
in the background. The command fails if that would leave less than 10 % of a
disk free, and the work pauses at that level. You need --force if the pool's idle
data would survive fewer failures than with its present replicas or tier.

The command also cancels an unfinished "ashlar tier off".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar tier set default --code 4+2
  ashlar tier set default --code 4+2 --labels hdd --after 1d --compress
  ashlar tier set default --after 7d --compress=false`,
		Args: command.Args(1, 1), ValidArgsFunction: inv.CompleteFirstFromStatus(PoolNames),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			return runTierSet(ctx, inv, conn, a[0], given, force)
		}),
	}
	inv.AddSetFlags(c, given, schema.Tiers.Fields)
	c.Flags().BoolVar(&force, "force", false, "allow a change after which idle data survives fewer failures")
	return c
}

func runTierSet(ctx context.Context, inv *command.Invocation, conn *admin.Conn, pool string, given field.Changes, force bool) error {
	st, err := conn.Summary(ctx)
	if err != nil {
		return err
	}
	tier, err := admin.FindTier(st, pool)
	if !slices.Contains(PoolNames(st), pool) {
		return err
	}
	settings := schema.Tiers.Apply(new(schema.TierOf(tier)), given)
	if settings.Code == "" {
		return cmderr.Hintf(cmderr.Usagef("pool %s has no tier settings yet, so --code is required", pool), "`ashlar tier set --help` compares the codes")
	}
	if err := conn.SetTier(ctx, pool, settings.Options(force)); err != nil {
		return err
	}
	inv.Sayf("set the cold tier of pool %s", pool)
	if st, err = conn.Summary(ctx); err == nil {
		tier, err = admin.FindTier(st, pool)
	}
	if err != nil {
		return cmderr.Hintf(fmt.Errorf("the tier was set, but its status is unavailable: %w", err), "run `ashlar tier status`")
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, tier)
	}
	printTierLayout(inv, tier)
	return nil
}

// PoolNames returns the names of the pools.
func PoolNames(st *report.Status) (names []string) {
	for _, p := range st.Pools {
		names = append(names, p.Name)
	}
	return names
}

func tierPoolNames(st *report.Status) (names []string) {
	for _, t := range st.Tiers {
		names = append(names, t.Pool)
	}
	return names
}

// tierWork describes the background work that `tier flush` or `tier off` starts.
type tierWork struct {
	start func(*admin.Conn, context.Context, string) error
	wait  func(*admin.Conn, context.Context, string, admin.TierProgress) error
	left  func(report.TierStatus) uint64 // the bytes that remain
	doing string                         // the work, with a place for the pool's name
	done  string                         // its result, likewise
}

func newTierFlushCmd(inv *command.Invocation) *cobra.Command {
	return tierWork{
		start: (*admin.Conn).FlushTier, wait: (*admin.Conn).WaitTierFlushed,
		left:  func(t report.TierStatus) uint64 { return t.BacklogBytes },
		doing: "encoding the data of pool %s", done: "flushed pool %s to its cold tier",
	}.attach(inv, &cobra.Command{
		Use: "flush POOL", Short: "encode a pool's data now, regardless of its age",
		Long: `Encodes a pool's data in the background, without waiting until it is idle. Small
files stay replicated. Unless the tier compresses, the command fails if its disks
lack the space. Encoding pauses in a degraded placement group, and while too few
disks can take shards. With --wait, the command reports such a pause.`,
		Example: `  ashlar tier flush default
  ashlar tier flush default --wait --timeout 1h`,
	})
}

func newTierOffCmd(inv *command.Invocation) *cobra.Command {
	return tierWork{
		start: (*admin.Conn).RemoveTier, wait: (*admin.Conn).WaitTierRemoved,
		left:  func(t report.TierStatus) uint64 { return t.ColdBytes },
		doing: "returning the encoded data of pool %s to its replicas", done: "removed the cold tier of pool %s",
	}.attach(inv, &cobra.Command{
		Use: "off POOL", Short: "return a pool's encoded data to replicas, and remove the tier",
		Long: `Returns a pool's encoded data to its replicas in the background, and then removes
the tier. Clients keep working. The command fails if the replicas would leave
less than 10 % of a disk free. The work pauses at that level, and in a degraded
placement group. With --wait, the command reports such a pause.

To cancel the removal, run "ashlar tier set".`,
		Example: `  ashlar tier off default
  ashlar tier off default --wait --timeout 12h`,
	})
}

// attach makes c start the work, and optionally wait for it.
func (w tierWork) attach(inv *command.Invocation, c *cobra.Command) *cobra.Command {
	var o clustercmd.DrainOptions
	o.AddFlags(c)
	c.Long += "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable)
	c.Args, c.ValidArgsFunction = command.Args(1, 1), inv.CompleteFirstFromStatus(tierPoolNames)
	c.RunE = func(c *cobra.Command, a []string) error {
		return inv.Admin(func(conn *admin.Conn) error {
			if err := w.start(conn, c.Context(), a[0]); err != nil {
				return err
			}
			if o.Wait {
				return w.await(c.Context(), inv, conn, a[0], o.Timeout)
			}
			inv.Sayf("started "+w.doing+"; `ashlar tier status` shows the progress", a[0])
			return nil
		})
	}
	return c
}

// pauseWarnAfter is how long a pause must last before a waiting command reports it. The chunkservers
// need a moment to learn of a new tier, and report a pause until then.
const pauseWarnAfter = 3 * time.Second

const pauseAdvice = "`ashlar status` shows the problems and the next step"

// await waits for the work with a progress bar, and warns once of each reason for a pause.
func (w tierWork) await(ctx context.Context, inv *command.Invocation, conn *admin.Conn, pool string, timeout time.Duration) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	doing := fmt.Sprintf(w.doing, pool)
	b := command.NewBar(inv, doing, 0, true)
	var most, left uint64
	var paused string
	ran, warned := time.Now(), map[string]bool{}
	err := w.wait(conn, ctx, pool, func(t report.TierStatus) {
		left, paused = w.left(t), t.Paused
		most = max(most, left)
		b.Set(most-left, most)
		if paused == "" {
			ran = time.Now()
		} else if !warned[paused] && time.Since(ran) >= pauseWarnAfter {
			warned[paused] = true
			b.Warn(inv, fmt.Sprintf("cannot finish %s yet: %s; %s", doing, paused, pauseAdvice))
		}
	})
	b.Done(err)
	if errors.Is(err, context.DeadlineExceeded) {
		err = command.Failf(ashlar.Timeout, "still %s after %v: %s is left", doing, timeout, config.FormatSize(left))
		if paused != "" {
			return cmderr.Hintf(err, "the work has paused, because %s; %s", paused, pauseAdvice)
		}
		return cmderr.Hintf(err, "the work continues in the background; `ashlar tier status` shows the progress")
	}
	if err == nil {
		inv.Sayf(w.done, pool)
	}
	return err
}
