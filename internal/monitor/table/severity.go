package table

// Severity says how much attention a state needs. A greater value needs more.
type Severity int

// The severities.
const (
	Neutral Severity = iota // neither good nor bad
	Good
	Busy // a change is in progress
	Warning
	Bad
)

// severities has the state codes of the cluster, its problems, placement groups, nodes, disks,
// gateways and schedules. The codes are values of -json output, so they never change.
var severities = map[string]Severity{
	"ok": Good, "up": Good, "serves": Good,
	"moving": Busy, "draining": Busy, "drained": Busy, "starts": Busy, "running": Busy,
	"degraded": Warning, "warning": Warning, "silent": Warning, "full": Warning, "late": Warning, "stopped": Warning, "overdue": Warning,
	"at risk": Bad, "unavailable": Bad, "read-only": Bad, "unknown": Bad, "down": Bad,
	"offline": Bad, "stalled": Bad, "failed": Bad, "fails": Bad, "damaged": Bad,
	"encrypted": Good, "locked": Bad,
}

// SeverityOf returns the severity of a state code as -json output has it. Any other code is Neutral.
func SeverityOf(code string) Severity { return severities[code] }
