// Package usage words a report of the used space, for the terminal and for the console.
package usage

import (
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// labels has the text for each kind of entry. A * stands for the entry's name.
var labels = map[ashlar.UsageKind]string{
	ashlar.UsageVolume:         "*:/",
	ashlar.UsageDirectory:      "*/",
	ashlar.UsageFiles:          "(files in this directory)",
	ashlar.UsageVersions:       "(old object versions)",
	ashlar.UsageUploads:        "(unfinished uploads)",
	ashlar.UsageOpen:           "(open files without a name)",
	ashlar.UsageOwner:          "uid *",
	ashlar.UsageImages:         "images in pool *",
	ashlar.UsageSnapshots:      "snapshots of *",
	ashlar.UsageImageSnapshots: "image snapshots in pool *",
	ashlar.UsageShared:         "(shared, or being deleted)",
	ashlar.UsageTrash:          "trash of *",
	ashlar.UsageImageTrash:     "image trash of pool *",
	ashlar.UsageDeletedVolume:  "deleted volume *",
	ashlar.UsageErasing:        "(volumes being erased)",
	ashlar.UsageOther:          "(others)",
}

// Table returns one row for each entry, and a last row with the total. The first column has the names.
func Table(u *ashlar.Usage) *table.Table {
	columns := []string{"name", "files", "size", "stored", "share"}
	switch u.By {
	case ashlar.UsageByImage:
		columns = []string{"name", "size", "stored", "share"}
	case ashlar.UsageBySnapshot:
		columns = []string{"name", "size", "frees", "share"}
	case ashlar.UsageByTrash:
		columns = []string{"name", "files", "size", "stored", "frees"}
	}
	t := table.New(columns...)
	add := func(label string, e ashlar.UsageEntry) {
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
	add("total", ashlar.UsageEntry{UsageFigures: u.Total})
	return t
}

func cell(u *ashlar.Usage, e ashlar.UsageEntry, column string) table.Cell {
	hasSize := e.Files > 0 || e.Kind == ashlar.UsageSnapshot
	switch {
	case column == "files" && hasSize:
		return table.Of(e.Files)
	case column == "size" && hasSize:
		return table.Size(e.Size)
	case column == "files" || column == "size":
	case u.State != ashlar.UsageComplete:
		return table.Of("?")
	case column == "stored" || column == "frees" && u.By == ashlar.UsageBySnapshot:
		return table.Size(e.Stored)
	case column == "frees" && e.Frees != nil:
		return table.Size(*e.Frees)
	case column == "share" && e.Kind != "" && u.Total.Stored > 0:
		return table.Fraction(e.Stored, u.Total.Stored)
	}
	return table.Cell{}
}

// Legend says what the columns of a view count.
func Legend(by ashlar.UsageView) []string {
	const size, stored = "SIZE is the logical size, including holes.", "STORED is the data on the disks, without replicas. Shared data counts once."
	switch by {
	case ashlar.UsageBySnapshot:
		return []string{size, "FREES is the stored data, without replicas, that deleting only this snapshot would free."}
	case ashlar.UsageByTrash:
		return []string{size, stored, "FREES is the stored data that emptying this trash would free. Snapshots or clones keep the rest."}
	}
	return []string{size, stored}
}

// Age says when the figures were measured.
func Age(u *ashlar.Usage) string {
	text := "Measured just now."
	if age := time.Duration(u.Age * float64(time.Second)); age >= time.Second {
		text = fmt.Sprintf("Measured %s ago.", age.Round(time.Second))
	}
	if u.Measuring && u.State == ashlar.UsageComplete {
		text += fmt.Sprintf(" A new measurement is %d%% done.", u.Percent)
	}
	return text
}

// Warnings lists the reasons for which figures are missing or inexact.
func Warnings(u *ashlar.Usage) (list []string) {
	switch u.State {
	case ashlar.UsageCounting:
		list = append(list, fmt.Sprintf("The leader has counted %d%% of the files so far. The figures of directories and owners are still too low.", u.Percent))
	case ashlar.UsageSizes:
		list = append(list, fmt.Sprintf("The leader has measured the stored data of %d%% of the files so far.", u.Percent))
	}
	if u.MissingGroups > 0 {
		list = append(list, fmt.Sprintf("The stored data is too low, because %d of the placement groups could not be measured. "+
			"They are unavailable, or their primary rebuilds its catalog or runs a release before 0.13.0.", u.MissingGroups))
	}
	if u.Condensed {
		list = append(list, "The cluster has too many directories to measure each. Small directories may count as files of their parent.")
	}
	if u.Sampled {
		list = append(list, "The shares of the snapshots and clones of large files and images are estimated from a sample.")
	}
	return list
}
