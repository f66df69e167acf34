package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/usage"
	"github.com/ashlarfs/ashlar/report"
)

var usageTabs = []struct {
	by    report.UsageView
	title string
}{
	{report.UsageByDirectory, "Directories"}, {report.UsageByOwner, "Owners"}, {report.UsageByImage, "Images"},
	{report.UsageBySnapshot, "Snapshots"}, {report.UsageByTrash, "Trash"},
}

// usageChart is the body of the page "Used space": a bar chart with one row for each entry.
type usageChart struct {
	Trail, Tabs  []link
	Pools        []link
	Columns      []string // after the name and the bar
	Rows         []usageBar
	Total        usageBar
	More         string // the address that lists more entries
	Notes        []string
	Warnings     []string
	Empty, Error string
}

type usageBar struct {
	Name, URL string
	Percent   float64 // of the largest entry
	Class     string
	Cells     []string
}

// usageURL returns the address of a report.
func usageURL(q report.UsageQuery) string {
	values := url.Values{}
	if q.By != "" && q.By != report.UsageByDirectory {
		values.Set("by", string(q.By))
	}
	if q.Pool != "" {
		values.Set("pool", q.Pool)
	}
	if q.Volume != "" {
		values.Set("path", q.Volume+":"+path.Clean("/"+q.Path))
	}
	return (&url.URL{Path: "/usage", RawQuery: values.Encode()}).String()
}

// usage makes the chart. Only administrators see directories and owners.
func (v *pageView) usage() any {
	q := report.UsageQuery{By: cmp.Or(report.UsageView(v.query.Get("by")), report.UsageByDirectory), Pool: v.query.Get("pool"), Limit: rowsFirst}
	q.Volume, q.Path, _ = strings.Cut(v.query.Get("path"), ":")
	if q.Path = path.Clean("/" + q.Path); v.query.Has("all") {
		q.Limit = report.UsageEntriesMax
	}
	c := new(usageChart)
	if !v.maySee(q) {
		c.navigate(v, report.UsageQuery{})
		c.Error = fmt.Sprintf("Only the role %s can see directories and owners. Your role is %s.", access.Admin, v.who.Role)
		return c
	}
	c.navigate(v, q)
	u, _, err := recall(v, fmt.Sprintf("usage %#v", q), v.needsLeader(seldom), func(ctx context.Context) (*report.Usage, error) {
		return v.conf.Conn.Usage(ctx, q)
	})
	switch {
	case !v.hasLeader():
		c.Empty = "This information is unavailable while the masters have no leader."
	case errors.Is(err, errNoAnswer):
		c.Empty = "Waiting for the cluster to respond."
	case err != nil:
		c.Error = err.Error()
	default:
		c.fill(v, q, u)
	}
	return c
}

// maySee reports whether the visitor may see a report.
func (v *pageView) maySee(q report.UsageQuery) bool {
	if v.who.Role.Includes(access.Admin) {
		return true
	}
	return q.By != report.UsageByOwner && (q.By != report.UsageByDirectory || q.Volume == "")
}

// navigate adds the links to the other views and to the parent directories.
func (c *usageChart) navigate(v *pageView, q report.UsageQuery) {
	for _, tab := range usageTabs {
		to := report.UsageQuery{By: tab.by, Volume: q.Volume, Pool: q.Pool}
		if tab.by == report.UsageByImage || !v.maySee(to) {
			to.Volume = ""
		}
		if v.maySee(to) {
			c.Tabs = append(c.Tabs, link{Text: tab.title, URL: usageURL(to), Current: tab.by == q.By})
		}
	}
	if v.known != nil && len(v.known.Pools) > 1 {
		to := q
		to.Pool = ""
		c.Pools = []link{{Text: "All pools", URL: usageURL(to), Current: q.Pool == ""}}
		for _, p := range v.known.Pools {
			to.Pool = p.Name
			c.Pools = append(c.Pools, link{Text: p.Name, URL: usageURL(to), Current: q.Pool == p.Name})
		}
	}
	to := report.UsageQuery{By: q.By, Pool: q.Pool}
	c.Trail = []link{{Text: "Cluster", URL: usageURL(to)}}
	if to.Volume = q.Volume; q.Volume != "" {
		c.Trail = append(c.Trail, link{Text: q.Volume, URL: usageURL(to)})
		for name := range strings.SplitSeq(q.Path[1:], "/") {
			if to.Path += "/" + name; name != "" && len(q.Path) <= ashlar.PathMax {
				c.Trail = append(c.Trail, link{Text: name, URL: usageURL(to)})
			}
		}
	}
	c.Trail[len(c.Trail)-1].Current = true
}

func (c *usageChart) fill(v *pageView, q report.UsageQuery, u *report.Usage) {
	c.Notes, c.Warnings = append(usage.Legend(u.By), usage.Age(u)), usage.Warnings(u)
	if len(u.Entries) == 0 {
		c.Empty = "Nothing here used space at the time of the measurement."
		return
	}
	amount := func(e report.UsageEntry) uint64 { return e.Size }
	if u.State == report.UsageComplete {
		amount = func(e report.UsageEntry) uint64 { return e.Stored }
	}
	largest := uint64(1)
	for _, e := range u.Entries {
		largest = max(largest, amount(e))
	}
	t := usage.Table(u)
	for _, column := range t.Columns[1:] {
		c.Columns = append(c.Columns, column.Name)
	}
	for n, cells := range t.Rows {
		bar := usageBar{Name: ashlar.Printable(cells[0].Text)}
		for _, cell := range cells[1:] {
			bar.Cells = append(bar.Cells, cell.Text)
		}
		if n == len(u.Entries) {
			c.Total = bar
			break
		}
		e := u.Entries[n]
		bar.Percent, bar.Class = 100*float64(amount(e))/float64(largest), barClass(e.Kind)
		if to, ok := drillDown(q, e); ok && v.maySee(to) {
			to.Pool = q.Pool
			bar.URL = usageURL(to)
		}
		c.Rows = append(c.Rows, bar)
	}
	if len(u.Entries) > q.Limit && q.Limit < report.UsageEntriesMax {
		c.More = v.with("all", "1")
	}
}

// barClass returns the CSS class that gives an entry its colour.
func barClass(kind report.UsageKind) string {
	switch kind {
	case report.UsageVolume, report.UsageDirectory, report.UsageOwner, report.UsageImages, report.UsageImage:
		return "line0"
	case report.UsageTrash, report.UsageImageTrash, report.UsageDeletedVolume:
		return "line1"
	case report.UsageSnapshots, report.UsageImageSnapshots, report.UsageSnapshot, report.UsageVersions:
		return "line2"
	}
	return "plain"
}

// drillDown returns the report that divides an entry further.
func drillDown(q report.UsageQuery, e report.UsageEntry) (to report.UsageQuery, ok bool) {
	name := string(e.Name)
	switch {
	case e.Kind == report.UsageVolume:
		return report.UsageQuery{By: report.UsageByDirectory, Volume: name}, true
	case e.Kind == report.UsageDirectory:
		return report.UsageQuery{By: report.UsageByDirectory, Volume: q.Volume, Path: q.Path + "/" + name}, true
	case e.Kind == report.UsageImages:
		return report.UsageQuery{By: report.UsageByImage}, true
	case e.Kind == report.UsageSnapshots && q.By == report.UsageByDirectory:
		return report.UsageQuery{By: report.UsageBySnapshot, Volume: name}, true
	case e.Kind == report.UsageSnapshots || e.Kind == report.UsageImageSnapshots:
		return report.UsageQuery{By: report.UsageBySnapshot}, true
	}
	return report.UsageQuery{By: report.UsageByTrash}, q.By != report.UsageByTrash && barClass(e.Kind) == barClass(report.UsageTrash)
}
