package forms

import (
	"cmp"
	"context"
	"errors"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Commands implements console.Commands for the commands that the table offers lists.
type Commands struct {
	n       Node
	newRoot func(*command.Invocation) *cobra.Command
	offered func() map[string]*console.Command
}

// NewCommands returns the commands of a node's console. newRoot builds the command tree.
func NewCommands(n Node, newRoot func(*command.Invocation) *cobra.Command) Commands {
	return Commands{n, newRoot, sync.OnceValue(func() map[string]*console.Command { return describeOffers(newRoot) })}
}

// List returns the offered commands by name.
func (cc Commands) List() map[string]*console.Command { return cc.offered() }

func describeOffers(newRoot func(*command.Invocation) *cobra.Command) map[string]*console.Command {
	root, all := newRoot(newInvocation(nil, console.Call{}, &console.Output{})), map[string]*console.Command{}
	for name, o := range offers {
		c, _, _ := root.Find(strings.Fields(name)) // a test finds all
		long, _, _ := strings.Cut(c.Long, "\n\n"+exit.Help())
		d := &console.Command{
			Name: name, Short: c.Short, Long: long, Example: strings.ReplaceAll(strings.TrimSpace(c.Example), "\n  ", "\n"),
			Role: o.role, Effect: o.effect, Consequence: o.consequence, Secret: o.secret, Edits: editors[name].current != nil,
		}
		usage, _, _ := strings.Cut(strings.TrimPrefix(c.Use, c.Name()), " --")
		for word := range strings.FieldsSeq(cmp.Or(o.args, usage)) {
			d.Args = append(d.Args, argField(word))
		}
		for _, flag := range o.formFlags(c) {
			f := flagField(c, c.Flag(flag))
			f.Required = f.Required || flag == o.needed
			f.Selects = slices.Contains(strings.Fields(editors[name].selects), flag)
			f.Conditional = editors[name].hasKinds
			d.Flags = append(d.Flags, f)
		}
		all[name] = d
	}
	for _, d := range all {
		d.ShownBy = shownBy(d, all)
	}
	return all
}

// shownBy names the command that shows what another changes: the list of its noun, or all of a target.
func shownBy(c *console.Command, all map[string]*console.Command) string {
	noun, verb := path.Split(strings.ReplaceAll(c.Name, " ", "/"))
	list := all[strings.ReplaceAll(noun, "/", " ")+"list"]
	switch {
	case c.Effect == console.Reads || c.TakesFiles() || verb == "create" || len(c.Args) == 0 && verb != "set":
		return ""
	case len(c.Args) > 0 && c.Args[0].Name == "TARGET":
		return "target info"
	case c.Name == "export add": // it can add a rule to an export
	case verb == "add" || list == nil || len(list.Args) > 0 && list.Args[0].Required:
		return ""
	}
	return list.Name
}

// argField describes a word of a command's usage: NAME, [NAME], NAME... or on|off.
func argField(word string) console.Field {
	f := console.Field{Required: word[0] != '['}
	f.Name, f.List = strings.CutSuffix(word, "...")
	if !f.Required {
		f.Name = strings.Trim(f.Name, "[]")
	}
	if f.Name == strings.ToLower(f.Name) {
		f.Choices = strings.Split(f.Name, "|")
	}
	f.File = f.Name == "FILE"
	if f.Name == "PATH" {
		f.Default = "VOLUME:/PATH"
	}
	return f
}

func flagField(c *cobra.Command, flag *pflag.Flag) console.Field {
	f := console.Field{Name: flag.Name, Required: strings.Contains(c.Use, " --"+flag.Name+" "), File: strings.HasSuffix(flag.Name, "-file")}
	_, f.Help = pflag.UnquoteUsage(flag)
	_, f.List = flag.Value.(pflag.SliceValue)
	if row := command.RowOf(flag); row != nil {
		f.Choices, f.Suggests = row.Choices, row.Has(field.Open)
	}
	switch set := c.Name() == "set" || c.Name() == "edit"; { // which leaves as it is what it is not told
	case flag.Value.Type() == "bool" && (set || flag.DefValue == "true"):
		f.Choices = []string{"true", "false"}
	case flag.Value.Type() == "bool":
		f.Switch = true
	case !set && !slices.Contains([]string{"0", "0s", "-1"}, flag.DefValue):
		f.Default = flag.DefValue
	}
	return f
}

// prepare finds the command of a call and sets its flags. Nothing is parsed as a command line,
// so that no value becomes a flag or another command.
func (cc Commands) prepare(call console.Call, out *console.Output) (*command.Invocation, *cobra.Command, error) {
	o, ok := offers[call.Name]
	if !ok {
		return nil, nil, cmderr.Usagef("the command %s is not available in the console", call.Name)
	}
	inv := newInvocation(cc.n, call, out)
	c, _, err := cc.newRoot(inv).Find(strings.Fields(call.Name))
	if err != nil {
		return nil, nil, err
	}
	flags, err := editedFlags(call, c)
	if err != nil {
		return nil, nil, err
	}
	for name, values := range flags {
		if !slices.Contains(o.formFlags(c), name) && !slices.Contains(confirmingFlags, name) {
			return nil, nil, cmderr.Usagef("the flag --%s is not available in the console", name)
		}
		for _, v := range values {
			if v == `""` { // a field that is left empty is not given
				v = ""
			}
			err = errors.Join(err, command.FlagError(c.Flags().Set(name, v)))
		}
	}
	for name, v := range o.fixed {
		if name == "limit" && call.Each != nil { // the file browser shows its own pages
			v = strconv.Itoa(console.TrashListMax)
		}
		err = errors.Join(err, c.Flags().Set(name, v))
	}
	if i := slices.IndexFunc(call.Args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		err = cmderr.Usagef("the argument %q begins with a dash, so it would be mistaken for a flag", call.Args[i])
	}
	if o.check != nil {
		err = cmp.Or(err, o.check(call.Args))
	}
	if o.noFile && strings.Contains(strings.Join(call.Args, ""), ":") {
		err = cmderr.Usagef("the console does not show information about files in volumes: run `ashlar %s` in a terminal", call.Name)
	}
	inv.Logged = command.LoggedCommand(c, call.Args)
	return inv, c, err
}

// Text returns a call as the command line that the event log records.
func (cc Commands) Text(call console.Call) (string, error) {
	inv, _, err := cc.prepare(call, &console.Output{})
	if err != nil {
		return "", err
	}
	return inv.Logged, nil
}

// Run runs a call inside the node, and prints to out.
func (cc Commands) Run(ctx context.Context, call console.Call, out *console.Output) error {
	inv, c, err := cc.prepare(call, out)
	if err == nil {
		err = cmp.Or(c.ValidateArgs(call.Args), c.ValidateRequiredFlags(), c.ValidateFlagGroups(), checkEdited(call, c))
	}
	if err != nil {
		return failureOf(err, call.Files)
	}
	c.SetContext(ctx)
	err = c.RunE(c, call.Args)
	if offers[call.Name].silent {
		cc.n.RecordCommand(call.By, call.Name, inv.Logged, err)
	}
	if err == nil {
		return nil
	}
	return failureOf(err, call.Files)
}

// failureOf converts the error of a command, without the secrets of its uploaded files.
func failureOf(err error, files map[string][]byte) *console.Failure {
	f := &console.Failure{Text: withoutSecrets(command.PrintableError(err), files), Next: withoutSecrets(command.Advice(err), files), Missing: exit.Status(err) == exit.NotFound}
	if u, ok := errors.AsType[*cmderr.Unconfirmed](err); ok {
		f.Confirm = &console.Confirmation{Advice: withoutSecrets(u.Advice, files), Flags: u.Flags}
	}
	return f
}

// fileSecret finds the secrets of a keepalived.conf, also in malformed lines. It ignores very short
// secrets, which would match any message.
var fileSecret = regexp.MustCompile(`(?i)auth_pass[\s\\"]+([^\s"<]{4,})`)

// withoutSecrets removes the secrets of uploaded files from an error, which may quote a malformed line.
func withoutSecrets(said string, files map[string][]byte) string {
	var pairs []string
	for _, b := range files {
		for _, m := range fileSecret.FindAllSubmatch(b, -1) {
			pairs = append(pairs, string(m[1]), command.Redacted)
		}
	}
	return strings.NewReplacer(pairs...).Replace(said)
}
