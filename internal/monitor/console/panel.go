package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// page is an entry of the menu, or the page of one thing under such an entry.
type page struct {
	Path, Title string
	Heading     string // of the menu, before this entry
	under       string
	rights      *Command            // nil if every role may open it
	template    string              // "" for panels alone
	body        func(*pageView) any // for the template
	actions     []action
	charts      []string // by name; allCharts
	panels      []panel
}

// Icon names the picture of a page in icons.svg.
func (p *page) Icon() string { return cmp.Or(p.Path[1:], "overview") }

// panel is a part of a page: the output of a command, or what is made like one.
type panel struct {
	title   string
	command string // for parseCall; {} is what the page is about
	every   time.Duration
	make    func(*pageView) (*Output, time.Time, error)
	empty   string // is said for a table without rows
	actions []action
	each    []action // for the rows of tables that have the {column} that it names
}

// How often an open page runs a command again.
const (
	ofStatus time.Duration = 0 // always: it needs nothing but the status
	often                  = time.Second
	seldom                 = 5 * time.Second // it opens a session, or little changes
)

// action leads to the form of a command. If command begins with a slash, it is the address of a task or of files.
type action struct{ label, command string }

// section is a panel as it is shown.
type section struct {
	ID, Title string
	Command   string
	Actions   []link
	Parts     []part
	Error     string
	Note      string
	missing   bool // the command has not found the object that it names
}

// part has one of its fields.
type part struct {
	Text  string // whose lines and spaces matter
	Prose string
	Empty string
	Table *grid
}

// textPart keeps the spaces of what is indented or aligned, and of what is to be copied.
func textPart(s string) part {
	if strings.Contains(s, "  ") || strings.ContainsAny(s, "\t=") || strings.Contains(s, "-----") {
		return part{Text: s}
	}
	return part{Prose: s}
}

// content is the Body of a page.
type content struct {
	Own      any
	Charts   *charts
	Sections []*section
}

func (v *pageView) subject(string) string { return v.query.Get("name") }

func (v *pageView) showPage(p *page) {
	f := frame{Title: p.Title, Under: p, Live: p.rights == nil} // tasks do not change, and a directory may take long to list
	if p.rights != nil && v.denial(p.rights) != "" {
		v.refuse(http.StatusForbidden, v.denial(p.rights))
		return
	}
	if p.under != "" {
		if v.subject("") == "" {
			http.Redirect(v.w, v.r, p.under, http.StatusSeeOther)
			return
		}
		f.Title, f.Under, f.Detail = p.Title+" "+v.subject(""), pageAt(p.under), true
	}
	v.loadState()
	f.Actions = v.actions(p.actions, v.subject)
	c := &content{Sections: make([]*section, len(p.panels))}
	f.Filters, f.Filter = !f.Detail && len(p.panels) > 0, v.query.Get("q")
	jobs := []func(){}
	if p.body != nil {
		jobs = append(jobs, func() { c.Own = p.body(v) })
	}
	if p.charts != nil {
		jobs = append(jobs, func() { c.Charts = v.charts(p.charts) })
	}
	for i := range p.panels {
		jobs = append(jobs, func() { c.Sections[i] = v.section(&p.panels[i]) })
	}
	if err := together(jobs...); err != nil {
		v.refuse(http.StatusInternalServerError, err.Error())
		return
	}
	c.Sections = slices.DeleteFunc(c.Sections, func(s *section) bool { return s == nil })
	if f.Detail && len(c.Sections) > 0 && c.Sections[0].missing {
		f.Actions, f.Body = nil, f.Title+" does not exist. It may have been deleted or renamed."
		v.show(http.StatusNotFound, "refusal", f)
		return
	}
	f.Body = c
	v.show(http.StatusOK, cmp.Or(p.template, "panels"), f)
}

// together runs functions at the same time, each contained.
func together(fs ...func()) error {
	errs := make([]error, len(fs))
	var wg sync.WaitGroup
	for i, f := range fs {
		wg.Go(func() { errs[i] = contain(func() error { f(); return nil }) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// pageAt returns the entry of the menu that an address belongs to, nil if none.
func pageAt(address string) *page {
	path, _, _ := strings.Cut(address, "?")
	for _, p := range pages {
		if p.Path == path && p.under != "" {
			return pageAt(p.under)
		} else if p.Path == path {
			return p
		}
	}
	return nil
}

// section returns nil for what the visitor may not see.
func (v *pageView) section(p *panel) *section {
	s := &section{ID: strings.ReplaceAll(strings.ToLower(p.title), " ", "-"), Title: p.title, Actions: v.actions(p.actions, v.subject)}
	source := p.make
	if p.command != "" {
		call := parseCall(p.command, v.subject)
		if v.denial(v.conf.Commands.List()[call.Name]) != "" {
			return nil
		}
		s.Command = call.words()
		source = func(v *pageView) (*Output, time.Time, error) { return v.read(call, p.every) }
	}
	out, at, err := source(v)
	switch {
	case err != nil && !v.hasLeader():
		s.Parts = []part{{Empty: "This information is unavailable while the masters have no leader."}}
	case errors.Is(err, errNoAnswer):
		s.Parts = []part{{Empty: "Waiting for the cluster to respond."}}
	case err != nil:
		f, _ := errors.AsType[*Failure](err)
		s.Error, s.missing = err.Error(), f != nil && f.Missing
	default:
		if time.Since(at) > staleAfter || !v.hasLeader() && !at.After(v.knownAt.Add(fresh)) {
			s.Note = "This information may be out of date. Last updated: " + at.Format(time.DateTime) + "."
		}
		v.fill(s, p, out)
	}
	return s
}

// words is a call of pages.go, for people.
func (c Call) words() string {
	words := append([]string{"ashlar", c.Name}, c.Args...)
	for flag, values := range c.Flags {
		if words = append(words, "--"+flag); values[0] != "true" { // a switch takes no value
			words = append(words, values[0])
		}
	}
	return strings.Join(words, " ")
}

// read runs a command for a page.
func (v *pageView) read(call Call, every time.Duration) (*Output, time.Time, error) {
	if v.known == nil {
		return nil, time.Time{}, errNoAnswer
	}
	call.Status, call.Gateways, call.SeesFiles = v.known.Status, v.known.Gateways, v.seesFiles()
	run := func(ctx context.Context) (*Output, error) {
		out := &Output{}
		return out, v.conf.Commands.Run(ctx, call, out)
	}
	if every == ofStatus {
		out, err := run(v.r.Context())
		return out, v.knownAt, err
	}
	return recall(v, fmt.Sprintf("%s %q %q %t", call.Name, call.Args, call.Flags, call.SeesFiles), v.needsLeader(every), run)
}

func (v *pageView) fill(s *section, p *panel, out *Output) {
	tables := 0
	for _, b := range out.blocks {
		if b.table == nil {
			if text := strings.Trim(string(b.text), "\n"); text != "" {
				s.Parts = append(s.Parts, textPart(text))
			}
			continue
		}
		tables++
		switch t := v.grid(p, fmt.Sprint(s.ID, tables), b.table); {
		case len(b.table.Rows) == 0:
			s.Parts = append(s.Parts, part{Empty: cmp.Or(p.empty, "None.")})
		case t.Total == 0:
			s.Parts = append(s.Parts, part{Empty: "No rows match the filter."})
		default:
			s.Parts = append(s.Parts, part{Table: t})
		}
	}
	if out.cut {
		s.Note = "The output is truncated. Run the command in a terminal to see all of it."
	}
}
