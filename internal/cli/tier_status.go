package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newTierStatusCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar tier status
  ashlar tier status default`,
		Args: args(0, 1), ValidArgsFunction: g.completeFirstFromStatus(tierPoolNames),
		RunE: func(c *cobra.Command, a []string) error {
			return g.withStatus(c.Context(), func(st *ashlar.Status) error {
				if len(a) > 0 {
					return showTier(g, st, a[0])
				}
				if g.json {
					return printJSON(g.Out, append([]ashlar.TierStatus{}, st.Tiers...))
				}
				printTiers(g, st.Tiers)
				return nil
			})
		},
	}
}

func showTier(g *global, st *ashlar.Status, pool string) error {
	t, err := admin.FindTier(st, pool)
	if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, t)
	}
	printTierDetails(g, t)
	return nil
}

func printTierDetails(g *global, t ashlar.TierStatus) {
	printTiers(g, []ashlar.TierStatus{t})
	g.sayf("")
	printTierLayout(g, t)
	g.sayf("Shard sets:  %s", shardSetSummary(t.Sets))
	if t.RetiredBytes > 0 {
		g.sayf("Deleted:     %s of shards, which count as free space", size(t.RetiredBytes))
	}
}

// printTiers prints a table of tiers, and below it their pauses and rebuilds.
func printTiers(g *global, tiers []ashlar.TierStatus) {
	out := table.New("pool", "code", "state", "replicated", "encoded", "stored", "saved", "backlog", "free")
	for _, t := range tiers {
		out.Add(table.Ref(table.Pool, t.Pool), t.Code, tierState(t), table.Size(t.HotBytes), table.Size(t.ColdBytes),
			table.Size(t.StoredBytes), table.Size(t.SavedBytes), table.Size(t.BacklogBytes), table.Size(t.FreeBytes))
	}
	g.printTable(out)
	for _, t := range tiers {
		if t.Paused != "" {
			g.sayf("tier of %s is paused: %s", t.Pool, t.Paused)
		}
		if t.RebuildBytes > 0 {
			g.sayf("tier of %s: %s of shards are left to rebuild or move", t.Pool, size(t.RebuildBytes))
		}
		if t.Partial {
			g.sayf("tier of %s: some disks or placement groups have not reported, so the sizes may be too low", t.Pool)
		}
	}
}

func tierState(t ashlar.TierStatus) table.Cell {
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

// printTierLayout prints a tier's settings, and what follows from them.
func printTierLayout(g *global, t ashlar.TierStatus) {
	settings := admin.TierOptionsOf(t)
	if settings.Code == (admin.TierCode{}) {
		g.sayf("Settings:    none; run `ashlar tier set %s --code CODE` to resume encoding", t.Pool)
		return
	}
	compression, disks := "without", "the pool's disks"
	if t.Compress {
		compression = "before"
	}
	if len(t.Labels) > 0 {
		disks = "the disks labeled " + strings.Join(t.Labels, ",")
	}
	g.sayf("Code:        %s, which needs %.3g times the data's size %s compression", t.Code, settings.Code.Overhead(), compression)
	g.sayf("Encodes:     chunks of at least %s, after %s without writes", exactSize(uint64(settings.Code.Data)*ashlar.RegionSize, ""), exactSpan(t.AfterSeconds, ""))
	g.sayf("Shards on:   %s (%s in %s)", disks, count(t.Disks, "disk"), count(t.Domains, "failure domain"))
	if t.Sets.Degraded+t.Sets.Unavailable > 0 {
		g.sayf("Survives:    %s, but less until the missing shards are back or rebuilt", tierTolerance(t))
	} else {
		g.sayf("Survives:    %s", tierTolerance(t))
	}
	if t.RebuildsDomain {
		g.sayf("Rebuild:     the other failure domains can take over the shards of a lost one")
	} else {
		g.sayf("Rebuild:     a lost failure domain needs a replacement before its shards are rebuilt")
	}
	g.sayf("Capacity:    %s usable, %s free", size(t.UsableBytes), size(t.FreeBytes))
}

func tierTolerance(t ashlar.TierStatus) string {
	switch {
	case t.SurvivesDrives == 0:
		return "no further failure"
	case t.SurvivesDomains == 0:
		return "the loss of " + count(t.SurvivesDrives, "drive") + ", but not of a failure domain"
	}
	return "the loss of " + count(t.SurvivesDomains, "failure domain") + " or " + count(t.SurvivesDrives, "drive")
}

// shardSetSummary counts shard sets by state: "14 open, 2 degraded".
func shardSetSummary(sets ashlar.ShardSetCounts) string {
	var parts []string
	for _, s := range []struct {
		count int
		state string
	}{{sets.Open, "open"}, {sets.Closed, "closed"}, {sets.Rebuilding, "rebuilding"}, {sets.Degraded, "degraded"}, {sets.Unavailable, "unavailable"}} {
		if s.count > 0 {
			parts = append(parts, fmt.Sprint(s.count, " ", s.state))
		}
	}
	return orNone(strings.Join(parts, ", "))
}
