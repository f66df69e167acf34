package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/usage"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// TrashListMax is the number of deletions below one directory that the file browser reads.
	TrashListMax = 250_000
	// listingsMax limits the memory of the directories that are being read.
	listingsMax = 4
	// listTimeout is shorter than replyTimeout. A backup's whole index is read for each page.
	listTimeout = 100 * time.Second
	// A page measures a snapshot's folders for measureBriefly, or on request for measureLong.
	measureBriefly = 2 * time.Second
	measureLong    = time.Minute
)

// The places in which the browser shows a directory, as values of the parameter "in".
const (
	inVolume   = ""
	inSnapshot = "snapshot"
	inTrash    = "trash"
	inBackup   = "backup"
)

var places = []Choice{{inVolume, "Current files"}, {inSnapshot, "Snapshots"}, {inTrash, "Trash"}, {inBackup, "Backups"}}

// location is a directory in a volume, a snapshot, the trash or a backup.
type location struct {
	volume, dir string
	in          string
	version     string // VOLUME@SNAPSHOT or JOB/BACKUP
}

// FilesURL returns the address of the directory VOLUME:/PATH in the file browser.
func FilesURL(dir string) string {
	volume, dir, _ := strings.Cut(dir, ":")
	return location{volume: volume, dir: path.Join("/", dir)}.url()
}

// TrashURL returns the address of the deleted files of the directory VOLUME:/PATH.
func TrashURL(dir string) string { return FilesURL(dir) + "&in=" + inTrash }

func (l location) text() string { return l.volume + ":" + l.dir }

func (l location) at(dir string) location {
	l.dir = dir
	return l
}

func (l location) url() string {
	q := url.Values{}
	if l.volume != "" {
		q.Set("path", l.text())
	}
	if l.in != inVolume {
		q.Set("in", l.in)
	}
	if l.version != "" {
		q.Set("version", l.version)
	}
	return "/files?" + q.Encode()
}

// fileBrowser is the page Files.
type fileBrowser struct {
	section
	Crumbs, Tabs, Pages []link
	Path, In, Version   string // for the forms of the page
	Versions            []link
	Filter, Count       string
	Sizes               string // the age of the folders' sizes
	Measure             string // the address that measures the folders for longer
	AsksKey, HasKey     bool
	Here                string
}

func (v *pageView) browse() any {
	volume, dir, _ := strings.Cut(unquoted(v.query.Get("path")), ":")
	l := location{volume: volume, dir: path.Join("/", dir), in: v.query.Get("in"), version: v.query.Get("version")}
	if !slices.ContainsFunc(places, func(c Choice) bool { return c.Value == l.in }) {
		l.in = inVolume
	}
	b := &fileBrowser{section: section{ID: "files"}, Crumbs: []link{{Text: "Volumes", URL: "/files"}}, Here: v.r.URL.RequestURI()}
	if !v.hasLeader() {
		b.Parts = []part{{Empty: "Files are unavailable while the masters have no leader."}}
		return b
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), listTimeout)
	defer cancel()
	if l.volume = cmp.Or(l.volume, v.volumeOfBackup(l.version)); l.volume == "" {
		v.showVolumes(ctx, b, l)
		return b
	}
	b.navigate(l)
	if err := v.showDirectory(ctx, b, l); err != nil {
		b.Error = capital(err.Error())
	}
	return b
}

// showVolumes shows the live volumes, or those in the backups.
func (v *pageView) showVolumes(ctx context.Context, b *fileBrowser, l location) {
	b.Crumbs[0].Current, b.In = true, l.in
	for _, place := range places {
		b.Tabs = append(b.Tabs, link{Text: place.Note, URL: location{in: place.Value}.url(), Current: place.Value == l.in})
	}
	if l.in != inBackup {
		b.Parts = []part{v.volumeRows(l)}
		return
	}
	rows, err := v.backedUpRows(ctx, l.version)
	if b.Parts = []part{rows}; err != nil {
		b.Error = capital(err.Error())
	}
}

// volumeOfBackup returns the volume that the job in JOB/BACKUP backs up, or "" for a site job.
func (v *pageView) volumeOfBackup(version string) string {
	name, _, _ := strings.Cut(version, "/")
	for _, j := range v.known.BackupJobs {
		if j.Name == name {
			return j.Volume
		}
	}
	return ""
}

func (v *pageView) volumeRows(l location) part {
	g := &grid{Name: "Volumes", Columns: []column{{Name: "volume"}, {Name: "files and folders", Number: true}, {Name: "size", Number: true}}}
	for _, volume := range v.known.Volumes {
		l.volume = volume.Name
		g.Rows = append(g.Rows, row{Cells: []cell{
			{Text: ashlar.Printable(volume.Name), URL: l.url(), Icon: "volumes"},
			{Text: fmt.Sprint(volume.Inodes), Label: "files and folders", Number: true}, {Text: config.FormatSize(volume.Bytes), Label: "size", Number: true},
		}})
	}
	if len(g.Rows) == 0 {
		return part{Empty: "No volume yet. Create one under Volumes."}
	}
	return part{Table: g}
}

// navigate adds the links to the parent directories, and to the same directory in the other places.
func (b *fileBrowser) navigate(l location) {
	b.Path, b.In = quoted(l.text()), l.in
	if l.in == inBackup { // the volume may exist only there
		b.Crumbs[0].URL = location{in: inBackup}.url()
	}
	b.Crumbs = append(b.Crumbs, link{Text: ashlar.Printable(l.volume), URL: l.at("/").url()})
	if len(l.dir) <= ashlar.PathMax {
		dir := ""
		for name := range strings.FieldsFuncSeq(l.dir, func(r rune) bool { return r == '/' }) {
			dir += "/" + name
			b.Crumbs = append(b.Crumbs, link{Text: ashlar.Printable(name), URL: l.at(dir).url()})
		}
	}
	b.Crumbs[len(b.Crumbs)-1].Current = true
	for _, place := range places {
		b.Tabs = append(b.Tabs, link{Text: place.Note, URL: location{volume: l.volume, dir: l.dir, in: place.Value}.url(), Current: place.Value == l.in})
	}
}

func (v *pageView) showDirectory(ctx context.Context, b *fileBrowser, l location) error {
	if l.in == inSnapshot || l.in == inBackup {
		versions, err := v.versions(ctx, l)
		if err != nil && len(versions) == 0 {
			return err
		} else if err != nil {
			b.Error = capital(err.Error())
		}
		if len(versions) == 0 {
			b.Parts, b.Actions = v.noVersions(l)
			return nil
		}
		l.version = cmp.Or(l.version, versions[0].Value)
		for _, c := range versions {
			other := l
			other.version = c.Value
			b.Versions = append(b.Versions, link{Text: c.Note, URL: other.url(), Current: c.Value == l.version})
		}
		b.Version = l.version
	}
	call, list := v.listCall(l), newListing(l.dir, v.query.Get("q"), l.in == inTrash || l.in == inBackup)
	if l.in == inBackup {
		key := v.backupKeys.get(v.token(v.r))
		if b.HasKey = key != nil; !b.HasKey {
			b.AsksKey = true
			return nil
		}
		call.Files = map[string][]byte{HeldKey: key}
	}
	if err := v.readListing(ctx, b, call, list); err != nil {
		return err
	}
	if l.in == inVolume && len(list.dirs) > 0 {
		b.Sizes = v.addFolderSizes(ctx, l, list)
	}
	if l.dir != "/" || l.in == inVolume || l.in == inBackup {
		b.Actions = v.folderActions(l, len(list.rows) > 0)
	}
	v.showRows(b, l, list)
	return nil
}

// readListing runs the command of a listing, and notes on the page if the result is incomplete.
func (v *pageView) readListing(ctx context.Context, b *fileBrowser, call Call, list *listing) error {
	select {
	case v.listings <- struct{}{}:
		defer func() { <-v.listings }()
	case <-ctx.Done():
		return errBusy
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	budget, stopped := measureBriefly, false
	if v.query.Has("measure") {
		budget = measureLong
	}
	call.Each = func(f File) {
		list.add(f)
		if stopped = list.full && !list.recursive; stopped { // later files add to the sizes of a recursive listing
			stop()
		} else if b.In == inSnapshot {
			list.measure(ctx, path.Base(f.Path), &budget)
		}
	}
	if out, err := v.runNow(ctx, call); err != nil && !stopped {
		b.AsksKey = out != nil && out.keyRejected
		return err
	}
	if budget <= 0 {
		b.Sizes = "Some folders were not measured in time. Filter by name to measure fewer folders."
		if !v.query.Has("measure") {
			b.Measure = v.with("measure", "1")
		}
	}
	if list.full {
		b.Note = fmt.Sprintf("This page covers only %d of the folder's entries. Filter by name to find others. ", outputRowsMax)
	}
	if b.In == inTrash && list.files >= TrashListMax {
		b.Note += fmt.Sprintf("This page covers only the newest %d deletions. Open a folder to see its older ones.", TrashListMax)
	}
	return nil
}

// addFolderSizes gives the subdirectories their last measured sizes, and returns a sentence on the age of these.
func (v *pageView) addFolderSizes(ctx context.Context, l location, list *listing) string {
	u, err := v.conf.Conn.Usage(ctx, report.UsageQuery{Volume: l.volume, Path: l.dir})
	switch {
	case err != nil: // the files are still worth showing
		return "The sizes of folders are unknown."
	case u.State == report.UsageCounting:
		return "The sizes of folders are being measured."
	}
	for _, e := range u.Entries {
		if dir := list.dirs[string(e.Name)]; dir != nil && e.Kind == report.UsageDirectory {
			dir.Size, dir.sized = e.Size, true
		}
	}
	return "The sizes of folders may lag. " + usage.Age(u)
}

// runNow runs a command that changes nothing, and shares its output with no other page.
func (v *pageView) runNow(ctx context.Context, call Call) (*Output, error) {
	if why := v.denial(v.conf.Commands.List()[call.Name]); why != "" {
		return nil, errors.New(why)
	}
	call.Status, call.Gateways, call.SeesFiles = v.known.Status, v.known.Gateways, v.seesFiles()
	out := &Output{}
	return out, v.conf.Commands.Run(ctx, call, out)
}

// versions returns the snapshots or the backups of a volume, newest first. If it cannot read a job, it
// returns an error and the backups of the other jobs.
func (v *pageView) versions(ctx context.Context, l location) (all []Choice, err error) {
	if l.in == inSnapshot {
		out, err := v.runNow(ctx, Call{Name: "snapshot list", Args: []string{l.volume}})
		if err != nil {
			return nil, err
		}
		sizes := out.choices("snapshot", "size")
		for i, c := range slices.Backward(out.choices("snapshot", "created")) {
			all = append(all, Choice{c.Value, c.Note + ", " + strings.TrimPrefix(c.Value, l.volume+"@") + ", " + sizes[i].Note})
		}
		return all, nil
	}
	for _, j := range v.known.BackupJobs {
		if j.Volume != l.volume && !j.Site {
			continue
		}
		out, failure := v.runNow(ctx, Call{Name: "backup status", Args: []string{j.Name}})
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("cannot list the backups of job %s: %w", j.Name, failure))
			continue
		}
		for _, c := range out.choices("backup", "time") {
			all = append(all, Choice{j.Name + "/" + c.Value, c.Note + ", " + j.Name})
		}
	}
	slices.SortStableFunc(all, func(a, b Choice) int { return strings.Compare(b.Note, a.Note) })
	return all, err
}

func (v *pageView) noVersions(l location) ([]part, []link) {
	text, actions := "This volume has no backup yet.", []action{{"Set up a backup", "/task/backup?source={}:"}}
	if l.in == inSnapshot {
		text, actions = "This volume has no snapshot yet.", []action{{"New snapshot", "snapshot create: {}"}}
	}
	return []part{{Empty: text}}, v.actions(actions, func(string) string { return l.volume })
}

// listCall returns the command that lists a location.
func (v *pageView) listCall(l location) Call {
	switch l.in {
	case inSnapshot:
		_, name, _ := strings.Cut(l.version, "@")
		return Call{Name: "fs ls", Args: []string{l.text()}, Flags: map[string][]string{"snapshot": {name}}}
	case inTrash:
		return Call{Name: "trash list", Args: []string{l.text()}}
	case inBackup:
		job, id, _ := strings.Cut(l.version, "/")
		flags := map[string][]string{"backup": {id}, "path": {l.dir}, "recursive": {"true"}, keyFlag: {HeldKey}}
		if v.volumeOfBackup(l.version) == "" {
			flags["source"] = []string{l.volume + ":"}
		}
		return Call{Name: "backup ls", Args: []string{job}, Flags: flags}
	}
	return Call{Name: "fs ls", Args: []string{l.text()}}
}

// showRows adds one page of a listing.
func (v *pageView) showRows(b *fileBrowser, l location, list *listing) {
	b.Filter = v.query.Get("q")
	rows := list.sorted(v.query.Get("sort"))
	if len(rows) == 0 {
		empty := map[bool]string{false: "This folder is empty.", true: "The trash has nothing from this folder."}[l.in == inTrash]
		if b.Filter != "" {
			empty = "No name in this folder matches."
		}
		b.Parts = []part{{Empty: empty}}
		return
	}
	last := (len(rows)-1)/rowsFirst + 1
	number, _ := strconv.Atoi(v.query.Get("page")) // anything else is the first page
	number = min(max(number, 1), last)
	from, to := (number-1)*rowsFirst, min(number*rowsFirst, len(rows))
	if last > 1 {
		b.Count = fmt.Sprintf("%d to %d of %d", from+1, to, len(rows))
	}
	for i, n := range []int{1, number - 1, number + 1, last} {
		if n != number && n >= 1 && n <= last {
			b.Pages = append(b.Pages, link{Text: []string{"First", "Previous", "Next", "Last"}[i], URL: v.with("page", strconv.Itoa(n))})
		}
	}
	g := &grid{Name: "Files", Columns: v.fileColumns(l)}
	for _, r := range rows[from:to] {
		shown := row{Cells: l.cells(r, g.Columns), Actions: v.fileActions(l, r)}
		g.Rows, g.Actions = append(g.Rows, shown), g.Actions || len(shown.Actions) > 0
	}
	b.Parts = []part{{Table: g}}
}

func (v *pageView) fileColumns(l location) []column {
	columns := []column{{Name: "name"}, {Name: "size", Number: true}, {Name: "modified"}, {Name: "owner"}, {Name: "permissions"}}
	if l.in == inTrash {
		columns[2].Name, columns[4].Name = "deleted", "note"
	}
	for i, key := range []string{"name", "size", "time"} {
		q, order := v.r.URL.Query(), key
		switch cmp.Or(q.Get("sort"), "name") {
		case key:
			columns[i].Sorted, order = "ascending", "-"+key
		case "-" + key:
			columns[i].Sorted = "descending"
		}
		q.Del("page")
		q.Set("sort", order)
		columns[i].URL = "/files?" + q.Encode()
	}
	return columns
}

func (l location) cells(r *fileRow, columns []column) []cell {
	cells := []cell{
		{Text: ashlar.Printable(r.name), Icon: "file", Long: true}, {Number: true}, {Text: r.Time.Local().Format(time.DateTime)}, {Text: r.Owner}, {Text: r.Mode},
	}
	if r.Dir {
		cells[0].URL, cells[0].Icon = l.at(r.Path).url(), "volumes"
	}
	if r.sized {
		cells[1].Text = config.FormatSize(r.Size)
	}
	if r.partial {
		cells[1].Text = "at least " + cells[1].Text
	}
	if r.implied && l.in == inTrash {
		cells[4].Text = "contains deleted files"
	}
	for i := 1; i < len(cells); i++ {
		cells[i].Label = columns[i].Name
	}
	return cells
}

// taskLink returns a link to a task that leads back to this page.
func (v *pageView) taskLink(text, subject, task string, answers ...string) link {
	to := TaskURL(task, append(answers, "back", v.r.URL.RequestURI())...)
	return link{Text: text, Label: text + " " + ashlar.Printable(subject), URL: to}
}

func (v *pageView) restoreLink(text string, l location, id uint64, isDir bool) link {
	answers := []string{"path", l.text(), l.in, l.version, "folder", map[bool]string{true: "true"}[isDir]}
	if l.in == inTrash {
		answers[3] = fmt.Sprint(id)
	}
	return v.taskLink(text, path.Base(path.Join(l.volume, l.dir)), "restore", answers...)
}

func (v *pageView) fileActions(l location, r *fileRow) []link {
	switch l = l.at(r.Path); {
	case v.denial(taskRights) != "":
		return nil
	case l.in != inVolume:
		return []link{v.restoreLink("Restore", l, r.ID, r.Dir)}
	case r.Link:
		return nil
	case r.Dir:
		return []link{v.taskLink("Share", r.name, "share", "volume", l.volume, "folder", l.dir), v.taskLink("Edit", r.name, "permissions", "path", l.text())}
	}
	return []link{v.taskLink("Edit", r.name, "permissions", "path", l.text())}
}

func (v *pageView) folderActions(l location, hasEntries bool) []link {
	switch {
	case v.denial(taskRights) != "" || l.in == inTrash && !hasEntries:
		return nil
	case l.in != inVolume && l.dir == "/":
		return []link{v.restoreLink("Restore this volume", l, 0, true)}
	case l.in != inVolume:
		return []link{v.restoreLink("Restore this folder", l, 0, true)}
	}
	return append([]link{
		v.taskLink("New folder", "in "+l.text(), "folder", "path", l.text()),
		v.taskLink("Share", l.text(), "share", "volume", l.volume, "folder", l.dir),
		v.taskLink("Edit", l.text(), "permissions", "path", l.text()),
	}, v.actions([]action{{"Set a quota", "quota set: {}"}}, func(string) string { return l.text() })...)
}
