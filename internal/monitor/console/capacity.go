package console

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// capacity shows the usable capacity of the fullest pool. Pools may share disks, so their sum has no
// meaning. It shows the raw capacity if the leader reports no usable capacity.
func capacity(st *wire.Status) figure {
	free, total, url, what := st.Free, st.Total, "/disks", "raw space used on reachable disks"
	if p := st.FullestPool(); p != nil {
		free, total, url = p.Capacity.Free, p.Capacity.Total, "/pools"
		what = fmt.Sprintf("usable space used in pool %s; %s", p.Name, p.Capacity.Outlook())
	}
	var saved uint64
	for _, t := range st.Tiers {
		saved += t.SavedBytes
	}
	if saved > 0 {
		what += "; cold tiers save " + config.FormatSize(saved)
	}
	m := meterOf(table.Percent(total-min(free, total), total))
	return figure{
		Title: "Capacity", URL: url, Value: config.FormatSize(free), Of: "free",
		Below: fmt.Sprintf("%d%% of %s %s", m.Percent, config.FormatSize(total), what), Parts: []stretch{{0, float64(m.Percent), m.Tone}},
	}
}
