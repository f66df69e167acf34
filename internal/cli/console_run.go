package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// consoleNode is the node whose console runs a command. *node.Node implements it.
type consoleNode interface {
	ClientConfig(prefix string) client.Config
	RPC() *rpc.Client
	Leader() *masterconn.Leader
	Record(by string, e wire.Event)
}

// hosted is how a command reaches the cluster when a node runs it for its console.
type hosted struct {
	n    consoleNode
	call console.Call
}

// clientConfig names the person, so that the event log does.
func (h *hosted) clientConfig(command string) client.Config {
	conf := h.n.ClientConfig(console.SessionPrefix)
	conf.Name, conf.Command = cmp.Or(h.call.By, conf.Name), command
	return conf
}

// admin asks for a page over the connections that the node has.
func (h *hosted) admin(command string) *admin {
	c := h.clientConfig(command)
	conf := &config.Client{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret}
	if h.call.By == "" {
		return &admin{conf: conf, rpc: h.n.RPC(), leader: h.n.Leader(), borrowed: true, status: h.call.Status}
	}
	return adminAs(conf, c.Ring, c.Name, command)
}

// consoleCommands implements console.Commands by offers.
type consoleCommands struct{ n consoleNode }

// List implements console.Commands.
func (consoleCommands) List() map[string]*console.Command { return offered() }

var offered = sync.OnceValue(describeOffers)

func describeOffers() map[string]*console.Command {
	root, all := newRootCmd(&global{hosted: &hosted{}}), map[string]*console.Command{}
	for name, o := range offers {
		c, _, _ := root.Find(strings.Fields(name)) // a test finds all
		long, _, _ := strings.Cut(c.Long, "\n\n"+exits())
		d := &console.Command{
			Name: name, Short: c.Short, Long: long, Example: strings.ReplaceAll(strings.TrimSpace(c.Example), "\n  ", "\n"),
			Role: o.role, Effect: o.effect, Secret: o.secret,
		}
		usage, _, _ := strings.Cut(strings.TrimPrefix(c.Use, c.Name()), " --")
		for word := range strings.FieldsSeq(cmp.Or(o.args, usage)) {
			d.Args = append(d.Args, argField(word))
		}
		for flag := range strings.FieldsSeq(o.flags) {
			d.Flags = append(d.Flags, flagField(c, c.Flag(flag)))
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
	switch set := c.Name() == "set"; { // which leaves as it is what it is not told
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
func (cc consoleCommands) prepare(call console.Call, out io.Writer) (*global, *cobra.Command, error) {
	o, ok := offers[call.Name]
	if !ok {
		return nil, nil, usagef("%s is no command of the console", call.Name)
	}
	g := &global{stdio: stdio{In: strings.NewReader(""), Out: out, Err: out}, hosted: &hosted{cc.n, call}}
	c, _, err := newRootCmd(g).Find(strings.Fields(call.Name))
	if err != nil {
		return nil, nil, err
	}
	for name, values := range call.Flags {
		if !slices.Contains(strings.Fields(o.flags), name) {
			return nil, nil, usagef("--%s is no flag of the console", name)
		}
		for _, v := range values {
			if v == `""` { // a field that is left empty is not given
				v = ""
			}
			err = errors.Join(err, c.Flags().Set(name, v))
		}
	}
	for name, v := range o.fixed {
		err = errors.Join(err, c.Flags().Set(name, v))
	}
	if i := slices.IndexFunc(call.Args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		err = usagef("%q begins with a dash: the command line would take it for a flag", call.Args[i])
	}
	if o.noFile && strings.Contains(strings.Join(call.Args, ""), ":") {
		err = usagef("the console tells nothing of files in volumes: run `ashlar %s` on a terminal", call.Name)
	}
	g.command = loggedCommand(c, call.Args)
	return g, c, err
}

// Text implements console.Commands.
func (cc consoleCommands) Text(call console.Call) (string, error) {
	g, _, err := cc.prepare(call, io.Discard)
	if err != nil {
		return "", err
	}
	return g.command, nil
}

// Run implements console.Commands.
func (cc consoleCommands) Run(ctx context.Context, call console.Call, out *console.Output) error {
	g, c, err := cc.prepare(call, out)
	if err == nil {
		err = cmp.Or(c.ValidateArgs(call.Args), c.ValidateRequiredFlags(), c.ValidateFlagGroups())
	}
	if err != nil {
		return err
	}
	c.SetContext(ctx)
	err = c.RunE(c, call.Args)
	if offers[call.Name].silent {
		e := wire.Event{Kind: wire.EventConsole, Subject: call.Name, What: "was run", By: wire.Actor{Command: g.command}}
		if err != nil { // a part may have been done
			e.What, e.Cause = "failed", err.Error()
		}
		cc.n.Record(call.By, e)
	}
	if err == nil {
		return nil
	}
	said := printableError(err)
	if next(err) != "" {
		said += "\nNext: " + next(err)
	}
	return errors.New(withoutSecrets(said, call.Files))
}

// completeFlag says what the shell offers for a flag. Cobra keeps that for good, and with it the
// whole tree of commands: a node, which makes one for each that it runs, tells it nothing.
func (g *global) completeFlag(c *cobra.Command, flag string, f cobra.CompletionFunc) {
	if g.hosted == nil {
		_ = c.RegisterFlagCompletionFunc(flag, f) // the flag was just made
	}
}
