package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// confirmTimeout is how long the masters may take to confirm that somebody may change something.
const confirmTimeout = 8 * time.Second

// denial says why the visitor may not run a command, "" if they may.
func (v *pageView) denial(c *Command) string {
	switch {
	case !v.who.Role.Includes(c.Role):
		return fmt.Sprintf("This action requires the role %s. Your role is %s.", c.Role, v.who.Role)
	case c.Effect != Reads && v.conf.ReadOnly:
		return "This node's console is read-only, because read_only is set in its configuration file."
	case c.Effect != Reads && v.readOnly():
		return "The console is read-only. To allow changes, run: ashlar console read-only off --force"
	}
	return ""
}

func formPath(command string) string { return "/run/" + strings.ReplaceAll(command, " ", "/") }

// In a form, arguments go by number and flags by name.
func argKey(i int) string        { return fmt.Sprint("arg", i+1) }
func flagKey(name string) string { return "--" + name }

// actions returns links to the forms of those that the visitor may take.
func (v *pageView) actions(list []action, value func(string) string) (out []link) {
	for _, a := range list {
		if strings.HasPrefix(a.command, "/") {
			out = append(out, v.pageLink(a, value)...)
			continue
		}
		call := parseCall(a.command, value)
		c := v.conf.Commands.List()[call.Name]
		if v.denial(c) != "" || v.pointless(call) {
			continue
		}
		out = append(out, link{
			Text: a.label, Label: strings.Join(append([]string{a.label}, call.Args...), " "), URL: v.formOf(call), Danger: c.Effect == Destroys,
		})
	}
	return out
}

var placeholder = regexp.MustCompile(`\{[^}]*\}`)

// pageLink returns the link of an action that leads to a task or to the file browser, if the visitor may follow it.
func (v *pageView) pageLink(a action, value func(string) string) []link {
	l := link{Text: a.label, Label: a.label}
	l.URL = placeholder.ReplaceAllStringFunc(a.command, func(name string) string {
		text := value(strings.Trim(name, "{}"))
		l.Label += " " + text
		return url.QueryEscape(text)
	})
	rights := browseRights
	if strings.HasPrefix(l.URL, "/task/") {
		separator := map[bool]string{false: "?", true: "&"}[strings.Contains(l.URL, "?")]
		rights, l.URL = taskRights, l.URL+separator+"back="+url.QueryEscape(v.r.URL.RequestURI())
	}
	if v.denial(rights) != "" || strings.Contains(a.command, "in=backup") && v.backsUpImage(value("")) {
		return nil
	}
	return []link{l}
}

func (v *pageView) backsUpImage(job string) bool {
	for _, j := range v.report.BackupJobs {
		if j.Name == job {
			return j.Image != ""
		}
	}
	return false
}

// pointless tells whether the status shows that a call would change nothing or is premature,
// such as resuming a repair that is not paused.
func (v *pageView) pointless(call Call) bool {
	if len(call.Args) != 1 {
		return false
	}
	r, name := v.report, call.Args[0]
	_, verb, _ := strings.Cut(call.Name, " ")
	switch call.Name {
	case "node drain", "node undrain":
		return slices.ContainsFunc(r.Nodes, func(n wire.NodeStatus) bool { return n.Name == name && n.Drain == (verb == "drain") })
	case "node remove":
		return !v.removable(name)
	case "gateway drain", "gateway undrain":
		return slices.ContainsFunc(r.Gateways, func(g admin.GatewayInfo) bool { return g.Name == name && g.Drained == (verb == "drain") })
	case "repair pause", "repair resume":
		return slices.ContainsFunc(r.Pools, func(p wire.PoolStatus) bool { return p.Name == name && p.Repair.Paused == (verb == "pause") })
	case "disk undrain", "disk accept":
		return slices.ContainsFunc(r.Disks, func(d wire.DiskStatus) bool { return fmt.Sprint(d.ID) == name && d.State == "ok" })
	}
	return false
}

// removable reports whether a page offers to remove a node. A node that has just gone down will
// probably return, and a running node must be drained first unless it is only a master.
func (v *pageView) removable(name string) bool {
	i := slices.IndexFunc(v.report.Nodes, func(n wire.NodeStatus) bool { return n.Name == name })
	if i >= 0 && v.report.Nodes[i].Drain {
		return true
	}
	_, down := health.Downtime(v.report.Status, name)
	return health.MayBeLost(v.report.Status, name) || i < 0 && !down
}

// formOf returns the address of a form that is filled in with a call, and leads back here.
func (v *pageView) formOf(call Call) string {
	q := url.Values{"back": {v.r.URL.RequestURI()}}
	for i, arg := range call.Args {
		q.Set(argKey(i), quoted(arg))
	}
	for name, values := range call.Flags {
		q.Set(flagKey(name), quoted(values[0]))
	}
	return formPath(call.Name) + "?" + q.Encode()
}

// family is the commands that begin with one word.
type family struct {
	Name  string
	Links []link
}

// families lists all commands that the visitor may run.
func (v *pageView) families() any {
	var out []family
	all := v.conf.Commands.List()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		c := all[name]
		if v.denial(c) != "" {
			continue
		}
		noun, verb, _ := strings.Cut(name, " ")
		if len(out) == 0 || out[len(out)-1].Name != noun {
			out = append(out, family{Name: noun})
		}
		f := &out[len(out)-1]
		f.Links = append(f.Links, link{Text: cmp.Or(verb, noun), Label: c.Short, URL: formPath(name) + "?back=/commands", Danger: c.Effect == Destroys})
	}
	return out
}

// form is a command with what was filled in.
type form struct {
	*Command
	Path, Back  string
	Inputs      []input
	Text, Error string
	Was         string // see wasKey
	Now         *current
	call        Call
	sure        bool
	missing     error
	forScript   bool // console.js wants only the command and the current state, after each key
}

// Destroys reports whether the form's button is marked as dangerous.
func (f *form) Destroys() bool { return f.Effect == Destroys }

// Explanation returns the error in the form's words.
func (f *form) Explanation() []phrase { return explained(f.Error, f.fields()) }

// Help returns the paragraphs of the command's help.
func (f *form) Help() (out []part) {
	for p := range strings.SplitSeq(f.Long, "\n\n") {
		if strings.Contains("\n"+p, "\n  ") {
			out = append(out, part{Text: p})
		} else {
			out = append(out, part{Prose: p})
		}
	}
	return out
}

type input struct {
	Field
	Key, Label, Value string
	Options           []option // the known values
	Open              bool     // other values than Options are valid too
	Others            string   // the lines of Value that are no Options
	Edited            bool     // it has opened with the current value
	Fixed             bool     // it names the object whose values the form shows
}

// fill takes what was typed, and returns its values: of a list, one a line.
func (in *input) fill(typed string) (values []string) {
	lines := strings.FieldsFunc(typed, func(r rune) bool { return in.List && (r == '\r' || r == '\n') })
	for i, line := range lines {
		values = append(values, unquoted(line))
		lines[i] = quoted(values[i])
	}
	in.Value = strings.Join(lines, "\n")
	return values
}

// command returns that of the address, or refuses the request.
func (v *pageView) command() *Command {
	c := v.conf.Commands.List()[strings.ReplaceAll(v.r.PathValue("command"), "/", " ")]
	if c == nil {
		v.refuse(http.StatusNotFound, "The console has no such command. Commands that act on the local machine are available only in a terminal.")
		return nil
	}
	if why := v.denial(c); why != "" {
		v.refuse(http.StatusForbidden, why)
		return nil
	}
	return c
}

// form fills in that of a command. Nothing but its fields gets into the call.
func (v *pageView) form(c *Command, values url.Values, files map[string][]byte) *form {
	f := &form{Command: c, Path: formPath(c.Name), Back: within(values.Get("back")), sure: values.Has("sure")}
	f.call = Call{Name: c.Name, Flags: map[string][]string{}, By: v.actor(v.who, v.r), Secret: values.Get("secret"), Files: files, SeesFiles: v.seesFiles(), Asks: true}
	if f.call.Was = formerValues(c, values); f.call.Was != nil {
		f.Was, f.missing = values.Get(wasKey), checkSelected(c, values)
	}
	for i, field := range slices.Concat(c.Args, c.Flags) {
		in := input{Field: field, Key: flagKey(field.Name), Label: strings.ReplaceAll(strings.ToLower(field.Name), "|", " or ")}
		if i < len(c.Args) {
			in.Key = argKey(i)
		}
		typed := values.Get(in.Key)
		if in.List { // each ticked box sends a value
			typed = strings.Join(values[in.Key], "\n")
		}
		if f.Was != "" {
			typed = in.edit(f.call.Was, i < len(c.Args), typed)
			if in.Conditional && !in.Edited {
				continue
			}
		}
		switch given := in.fill(typed); {
		case len(given) == 0 && in.Required:
			f.missing = cmp.Or(f.missing, errors.New(in.Label+" is missing"))
		case i < len(c.Args):
			f.call.Args = append(f.call.Args, given...)
		case len(given) > 0:
			f.call.Flags[in.Name] = given
		}
		f.Inputs = append(f.Inputs, in)
	}
	var err error
	if f.Text, err = v.commandLine(f.call); err != nil {
		f.Error = err.Error()
	}
	return f
}

func (v *pageView) present(status int, f *form) {
	v.loadState()
	if !f.forScript {
		v.offerChoices(f)
	}
	f.Now = v.current(f)
	f.nameChosen()
	v.show(status, "form", frame{Title: f.Name, Under: pageAt(f.Back), Detail: true, Body: f})
}

func (v *pageView) showForm() {
	if c := v.command(); c != nil {
		v.present(http.StatusOK, v.form(c, v.withCurrentValues(c, v.query), nil))
	}
}

func (v *pageView) submit() {
	c := v.command()
	if c == nil {
		return
	}
	values, files, err := posted(v.r)
	if err != nil {
		v.refuse(http.StatusBadRequest, "Nothing was done: "+err.Error()+".")
		return
	}
	f := v.form(c, values, files)
	switch {
	case values.Has("preview"):
		f.forScript = values.Get("preview") == "script"
		v.present(http.StatusOK, f)
	default:
		j, err := v.once(submissionKey(v.r, values, files), func() (*job, error) { return v.run(f) })
		if err == nil && j.over() && j.question() == nil && len(j.out.blocks) == 0 {
			err = j.err // the user can correct it in the form
		}
		if err != nil {
			f.Error = err.Error()
			v.present(http.StatusUnprocessableEntity, f)
			return
		}
		http.Redirect(v.w, v.r, "/result/"+j.id, http.StatusSeeOther)
	}
}

func (v *pageView) run(f *form) (*job, error) {
	if f.missing != nil {
		return nil, f.missing
	}
	if f.Consequence != "" && !f.sure {
		return nil, errors.New("nothing was done: tick the box to confirm that this " + f.Consequence)
	}
	return v.start(f.Command, f.call, f.Back, nil)
}

// confirm asks the masters whether the visitor still may: this node may not have heard the latest.
func (v *pageView) confirm(c *Command) error {
	ctx, cancel := context.WithTimeout(v.r.Context(), confirmTimeout)
	defer cancel()
	if err := v.conf.Gate.Refresh(ctx); err != nil {
		return fmt.Errorf("no leader responds: %w", err)
	}
	who, ok := v.conf.Gate.Who(v.token(v.r))
	if !ok {
		return errors.New("you were signed out")
	}
	v.who = who
	if why := v.denial(c); why != "" {
		return errors.New(why)
	}
	return nil
}
