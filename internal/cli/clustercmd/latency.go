package clustercmd

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// latencyCell shows a latency that is given in seconds. The cell is empty if the latency is not known.
func latencyCell(seconds float64, slow bool) table.Cell {
	if seconds == 0 {
		return table.Cell{}
	}
	cell := table.Seconds(seconds, fmt.Sprintf("%.1f ms", seconds*1000))
	if slow {
		cell.Text, cell.Severity = cell.Text+" (slow)", table.Bad
	}
	return cell
}
