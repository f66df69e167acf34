package statuscmd

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/report"
)

// counted is a number with the words that follow it.
type counted struct {
	n    int
	text string
}

// poolcmd.PrintTiers describes the shard sets of an explanation.
func (w *why) printTiers(e *report.Explanation) {
	for _, t := range e.Tiers {
		var states []string
		all := 0
		for _, c := range []counted{
			{t.Sets.Unavailable, "unavailable"}, {t.Sets.Degraded, "degraded"}, {t.Sets.Rebuilding, "rebuilding"}, {t.Sets.Closed, "closed"}, {t.Sets.Open, "open"},
		} {
			if all += c.n; c.n > 0 {
				states = append(states, fmt.Sprint(c.n, " ", c.text))
			}
		}
		w.inv.Sayf("%s in the cold tier of pool %s: %s", command.Count(all, "shard set"), t.Pool, strings.Join(states, ", "))
		for i, m := range t.Moves {
			switch {
			case i >= notableMax && !w.o.groups:
			case m.Disk == 0:
				w.inv.Sayf("  %s", moveLine(&m))
			default:
				w.inv.Sayf("  disk %d on %s: %s", m.Disk, command.OrWord(m.Node, "a removed node"), moveLine(&m))
			}
		}
	}
}

// shardsIfLost describes the effects of an assumed loss on the shard sets.
func shardsIfLost(e *report.Explanation) (lines []string) {
	for _, t := range e.Tiers {
		for _, c := range []counted{
			{t.Lost.Gone, "would have too few intact shards: data would be lost"},
			{t.Lost.Unavailable, "would be unavailable until an unreachable disk returns"},
			{t.Lost.AtRisk, "would continue with no shard to spare"},
			{t.Lost.Degraded, "would continue with a shard missing"},
			{t.Lost.Homeless, "could not be rebuilt: no suitable disk would be left"},
		} {
			if c.n > 0 {
				lines = append(lines, fmt.Sprintf("%s of pool %s %s", command.Count(c.n, "shard set"), t.Pool, c.text))
			}
		}
	}
	return lines
}
