package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// stalledGroups reports the groups whose primaries are up, but do not serve them. It gives the cause
// for the group that has waited longest.
func (r *builder) stalledGroups() {
	var longest wire.StalledGroup
	count, node := 0, ""
	for _, id := range slices.Sorted(maps.Keys(r.Stalled)) {
		g := r.v.Group(id)
		if g == nil {
			continue
		}
		if primary, up := r.v.Primary(g); up {
			if count++; count == 1 || r.Stalled[id].Seconds > longest.Seconds {
				longest, node = r.Stalled[id], primary.Name
			}
		}
	}
	if count == 0 {
		return
	}
	r.problem(topic{kind: wire.ProblemGroupsStalled}, unavailable,
		fmt.Sprintf("%d of %d placement groups serve no requests, although their primaries are up; pg %d has waited for %s: %s",
			count, len(r.v.Groups), longest.Group, time.Duration(longest.Seconds)*time.Second, longest.Cause),
		fmt.Sprintf("the primary retries automatically; resolve any other problem first, then check the log of node %s and restart that node", node))
}
