package poolcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/report"
)

func newTierStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status [POOL]", Short: "show the cold tiers, the space saved and the backlog",
		Long: `Lists the cold tiers, and says why the work of a tier is paused. With POOL, it
also shows the tier's settings, failure tolerance, capacity and shard sets.

  REPLICATED  data on replicas, counted once
  ENCODED     data in the cold tier, before compression and without parity
  STORED      disk space that the encoded data uses
  SAVED       disk space that replicas of the encoded data would need in addition
  BACKLOG     replicated data that is due for encoding
  FREE        further data that the tier can store, without compression

The state is "on", "flushing" or "removing". It is "unconfigured" if a metadata
restore has lost the settings. The data then stays readable, but nothing is
encoded until you run "ashlar tier set".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar tier status
  ashlar tier status default`,
		Args: command.Args(0, 1), ValidArgsFunction: inv.CompleteFirstFromStatus(tierPoolNames),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.WithStatus(c.Context(), func(st *report.Status) error {
				if len(a) > 0 {
					return showTier(inv, st, a[0])
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, append([]report.TierStatus{}, st.Tiers...))
				}
				PrintTiers(inv, st.Tiers)
				return nil
			})
		},
	}
}

func showTier(inv *command.Invocation, st *report.Status, pool string) error {
	t, err := admin.FindTier(st, pool)
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, t)
	}
	printTierDetails(inv, t)
	return nil
}

func printTierDetails(inv *command.Invocation, t report.TierStatus) {
	PrintTiers(inv, []report.TierStatus{t})
	inv.Sayf("")
	printTierLayout(inv, t)
	inv.Sayf("Shard sets:  %s", shardSetSummary(t.Sets))
	if t.RetiredBytes > 0 {
		inv.Sayf("Deleted:     %s of shards, which count as free space", config.FormatSize(t.RetiredBytes))
	}
}

// PrintTiers prints a table of tiers, and below it their pauses and rebuilds.
func PrintTiers(inv *command.Invocation, tiers []report.TierStatus) {
	out := table.New("pool", "code", "state", "replicated", "encoded", "stored", "saved", "backlog", "free")
	for _, t := range tiers {
		out.Add(table.Ref(table.Pool, t.Pool), t.Code, tierState(t), table.Size(t.HotBytes), table.Size(t.ColdBytes),
			table.Size(t.StoredBytes), table.Size(t.SavedBytes), table.Size(t.BacklogBytes), table.Size(t.FreeBytes))
	}
	inv.PrintTable(out)
	for _, t := range tiers {
		if t.Paused != "" {
			inv.Sayf("tier of %s is paused: %s", t.Pool, t.Paused)
		}
		if t.RebuildBytes > 0 {
			inv.Sayf("tier of %s: %s of shards are left to rebuild or move", t.Pool, config.FormatSize(t.RebuildBytes))
		}
		if t.Partial {
			inv.Sayf("tier of %s: some disks or placement groups have not reported, so the sizes may be too low", t.Pool)
		}
	}
}

func tierState(t report.TierStatus) table.Cell {
	switch {
	case t.Sets.Unavailable > 0:
		return table.State(table.Bad, t.State+", unavailable")
	case t.Sets.Degraded > 0:
		return table.State(table.Warning, t.State+", degraded")
	case t.Paused != "":
		return table.State(table.Warning, t.State+", paused")
	case t.State == admin.TierUnconfigured:
		return table.State(table.Warning, t.State)
	}
	return table.State(table.Good, t.State)
}

// printTierLayout prints a tier's settings and their consequences.
func printTierLayout(inv *command.Invocation, t report.TierStatus) {
	settings := admin.TierOptionsOf(t)
	if settings.Code == (admin.TierCode{}) {
		inv.Sayf("Settings:    none; run `ashlar tier set %s --code CODE` to resume encoding", t.Pool)
		return
	}
	compression, disks := "without", "the pool's disks"
	if t.Compress {
		compression = "before"
	}
	if len(t.Labels) > 0 {
		disks = "the disks labeled " + strings.Join(t.Labels, ",")
	}
	inv.Sayf("Code:        %s, which needs %.3g times the data's size %s compression", t.Code, settings.Code.Overhead(), compression)
	inv.Sayf("Encodes:     chunks of at least %s, after %s without writes", command.ExactSize(uint64(settings.Code.Data)*ashlar.RegionSize, ""), command.ExactSpan(t.AfterSeconds, ""))
	inv.Sayf("Shards on:   %s (%s in %s)", disks, command.Count(t.Disks, "disk"), command.Count(t.Domains, "failure domain"))
	if t.Sets.Degraded+t.Sets.Unavailable > 0 {
		inv.Sayf("Survives:    %s, but less until the missing shards are back or rebuilt", tierTolerance(t))
	} else {
		inv.Sayf("Survives:    %s", tierTolerance(t))
	}
	if t.RebuildsDomain {
		inv.Sayf("Rebuild:     the other failure domains can take over the shards of a lost one")
	} else {
		inv.Sayf("Rebuild:     a lost failure domain needs a replacement before its shards are rebuilt")
	}
	inv.Sayf("Capacity:    %s usable, %s free", config.FormatSize(t.UsableBytes), config.FormatSize(t.FreeBytes))
}

func tierTolerance(t report.TierStatus) string {
	switch {
	case t.SurvivesDrives == 0:
		return "no further failure"
	case t.SurvivesDomains == 0:
		return "the loss of " + command.Count(t.SurvivesDrives, "drive") + ", but not of a failure domain"
	}
	return "the loss of " + command.Count(t.SurvivesDomains, "failure domain") + " or " + command.Count(t.SurvivesDrives, "drive")
}

// shardSetSummary counts shard sets by state: "14 open, 2 degraded".
func shardSetSummary(sets report.ShardSetCounts) string {
	var parts []string
	for _, s := range []struct {
		count int
		state string
	}{{sets.Open, "open"}, {sets.Closed, "closed"}, {sets.Rebuilding, "rebuilding"}, {sets.Degraded, "degraded"}, {sets.Unavailable, "unavailable"}} {
		if s.count > 0 {
			parts = append(parts, fmt.Sprint(s.count, " ", s.state))
		}
	}
	return command.OrNone(strings.Join(parts, ", "))
}
