package console

import (
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// current is what a form is about to change, as it is now.
type current struct {
	section
	Rows [][]fact
}

// fact is a cell of a table with its heading.
type fact struct{ Name, Value string }

// current runs the command that shows what a form changes. Of a list it keeps the rows of what the
// form names, or the sentences if the form names nothing. It returns nil if nothing is left.
func (v *pageView) current(f *form) *current {
	c := v.conf.Commands.List()[f.ShownBy]
	if c == nil || v.denial(c) != "" || len(f.Args) > 0 && len(f.call.Args) == 0 {
		return nil
	}
	call := Call{Name: c.Name}
	whole := len(c.Args) > 0 && c.Args[0].Required
	if whole {
		call.Args = f.call.Args[:1]
	}
	out, _, err := v.read(call, often)
	if err != nil || !v.hasLeader() { // running the form says what is wrong
		return nil
	}
	now, kept := &current{section: section{ID: "now", Command: call.words()}}, &Output{}
	for _, b := range out.blocks {
		if whole || len(f.Args) == 0 && b.table == nil {
			kept.blocks = append(kept.blocks, b)
		} else if len(f.Args) > 0 && b.table != nil {
			now.Rows = append(now.Rows, rowsOf(b.table, f.call.Args[0])...)
		}
	}
	if v.fill(&now.section, &panel{title: "Now"}, kept); len(now.Parts)+len(now.Rows) == 0 {
		return nil
	}
	return now
}

// rowsOf returns the rows that begin with a name, or have it as their ID. The name may lack the pool of an
// image, or the network of an address.
func rowsOf(t *table.Table, name string) (out [][]fact) {
	id := max(t.Index("id"), 0)
	for _, r := range t.Rows {
		before, after, _ := strings.Cut(r[0].Text, "/")
		if r[0].Text != name && before != name && after != name && r[id].Text != name {
			continue
		}
		var facts []fact
		for i, c := range r {
			if c.Text != "" && !t.Columns[i].Hidden {
				facts = append(facts, fact{t.Columns[i].Name, ashlar.Printable(c.Text)})
			}
		}
		out = append(out, facts)
	}
	return out
}

// nameChosen adds the object's name to the first field if a link has given only its ID.
func (f *form) nameChosen() {
	if f.Now == nil || len(f.Now.Rows) != 1 {
		return
	}
	name, options := f.Now.Rows[0][0].Value, f.Inputs[0].Options
	for i, o := range options {
		if o.Chosen && o.Note == "" && !strings.Contains(name, o.Value) {
			options[i].Note = name
		}
	}
}
