package clustercmd

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/report"
)

// smartSeverities has the severity of each known SMART state.
var smartSeverities = map[string]table.Severity{report.SMARTOK: table.Good, report.SMARTWarning: table.Warning, report.SMARTFailing: table.Bad}

// printDrives lists the drives under the disks, one per row. It prints nothing if none is known.
func printDrives(inv *command.Invocation, disks []report.DiskStatus) {
	if !slices.ContainsFunc(disks, func(d report.DiskStatus) bool { return len(d.Drives) > 0 }) {
		return
	}
	t := table.New("device", "disk", "node", "model", "serial", "smart", "detail")
	for _, disk := range disks {
		for _, d := range disk.Drives {
			smart := table.State(smartSeverities[d.SMART], command.OrWord(d.SMART, "unknown"))
			t.Add(d.Device, table.Ref(table.Disk, disk.ID), table.Ref(table.Node, disk.Node), d.Model, d.Serial, smart, d.SMARTDetail)
		}
	}
	inv.Sayf("\nDrives")
	inv.PrintTable(t)
}
