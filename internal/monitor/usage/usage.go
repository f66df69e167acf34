// Package usage words a report of the used space, for the terminal and for the console.
package usage

import (
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/report"
)

// labels has the text for each kind of entry. A * stands for the entry's name.
var labels = map[report.UsageKind]string{
	report.UsageVolume:         "*:/",
	report.UsageDirectory:      "*/",
	report.UsageFiles:          "(files in this directory)",
	report.UsageVersions:       "(old object versions)",
	report.UsageUploads:        "(unfinished uploads)",
	report.UsageOpen:           "(open files without a name)",
	report.UsageOwner:          "uid *",
	report.UsageImages:         "images in pool *",
	report.UsageSnapshots:      "snapshots of *",
	report.UsageImageSnapshots: "image snapshots in pool *",
	report.UsageShared:         "(shared, or being deleted)",
	report.UsageTrash:          "trash of *",
	report.UsageImageTrash:     "image trash of pool *",
	report.UsageDeletedVolume:  "deleted volume *",
	report.UsageErasing:        "(volumes being erased)",
	report.UsageOther:          "(others)",
}

// Table returns one row for each entry, and a last row with the total. The first column has the names.
func Table(u *report.Usage) *table.Table {
	columns := []string{"name", "files", "size", "stored", "share"}
	switch u.By {
	case report.UsageByImage:
		columns = []string{"name", "size", "stored", "share"}
	case report.UsageBySnapshot:
		columns = []string{"name", "size", "frees", "share"}
	case report.UsageByTrash:
		columns = []string{"name", "files", "size", "stored", "frees"}
	}
	t := table.New(columns...)
	add := func(label string, e report.UsageEntry) {
		row := []any{label}
		for _, column := range columns[1:] {
			c := cell(u, e, column)
			c.AlignRight = true
			row = append(row, c)
		}
		t.Add(row...)
	}
	for _, e := range u.Entries {
		if label, ok := labels[e.Kind]; ok {
			add(strings.Replace(label, "*", string(e.Name), 1), e)
		} else {
			add(string(e.Name), e)
		}
	}
	add("total", report.UsageEntry{UsageFigures: u.Total})
	return t
}

func cell(u *report.Usage, e report.UsageEntry, column string) table.Cell {
	hasSize := e.Files > 0 || e.Kind == report.UsageSnapshot
	switch {
	case column == "files" && hasSize:
		return table.Of(e.Files)
	case column == "size" && hasSize:
		return table.Size(e.Size)
	case column == "files" || column == "size":
	case u.State != report.UsageComplete:
		return table.Of("?")
	case column == "stored" || column == "frees" && u.By == report.UsageBySnapshot:
		return table.Size(e.Stored)
	case column == "frees" && e.Frees != nil:
		return table.Size(*e.Frees)
	case column == "share" && e.Kind != "" && u.Total.Stored > 0:
		return table.Fraction(e.Stored, u.Total.Stored)
	}
	return table.Cell{}
}

// Legend says what the columns of a view count.
func Legend(by report.UsageView) []string {
	const size, stored = "SIZE is the logical size, including holes.", "STORED is the data on the disks, without replicas. Shared data counts once."
	switch by {
	case report.UsageBySnapshot:
		return []string{size, "FREES is the stored data, without replicas, that deleting only this snapshot would free."}
	case report.UsageByTrash:
		return []string{size, stored, "FREES is the stored data that emptying this trash would free. Snapshots or clones keep the rest."}
	}
	return []string{size, stored}
}

// Age says when the figures were measured.
func Age(u *report.Usage) string {
	text := "Measured just now."
	if age := time.Duration(u.Age * float64(time.Second)); age >= time.Second {
		text = fmt.Sprintf("Measured %s ago.", age.Round(time.Second))
	}
	if u.Measuring && u.State == report.UsageComplete {
		text += fmt.Sprintf(" A new measurement is %d%% done.", u.Percent)
	}
	return text
}

// Warnings lists the reasons for which figures are missing or inexact.
func Warnings(u *report.Usage) (list []string) {
	switch u.State {
	case report.UsageCounting:
		list = append(list, fmt.Sprintf("The leader has counted %d%% of the files so far. The figures of directories and owners are still too low.", u.Percent))
	case report.UsageSizes:
		list = append(list, fmt.Sprintf("The leader has measured the stored data of %d%% of the files so far.", u.Percent))
	}
	if u.MissingGroups > 0 {
		list = append(list, fmt.Sprintf("The stored data is too low, because %d of the placement groups could not be measured. "+
			"They are unavailable, or their primary rebuilds its catalog.", u.MissingGroups))
	}
	if u.Condensed {
		list = append(list, "The cluster has too many directories to measure each. Small directories may count as files of their parent.")
	}
	if u.Sampled {
		list = append(list, "The shares of the snapshots and clones of large files and images are estimated from a sample.")
	}
	return list
}
