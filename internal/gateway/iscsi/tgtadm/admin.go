package tgtadm

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// adminOptions are those of tgt-admin.
var adminOptions = []option{
	{"execute", 'e', false}, {"delete", 'D', true}, {"offline", 'o', true}, {"ready", 'r', true}, {"update", 'u', true},
	{"show", 's', false}, {"control-port", 'C', true}, {"conf", 'c', true}, {"ignore-errors", 'i', false}, {"force", 'f', false},
	{"pretend", 'p', false}, {"dump", 'd', false}, {"verbose", 'v', false}, {"help", 'h', false},
}

// AdminHelp is what tgt-admin --help prints.
const AdminHelp = `Usage: tgt-admin [OPTION]...

Ashlar's tgt-admin configures iSCSI targets from a targets.conf file.

  -e, --execute       create the targets in the file that do not exist yet
      --update WHAT   change targets to match the file, even while they are in use
      --delete WHAT   delete targets that are not in use
      --offline WHAT  make targets refuse logins and commands
      --ready WHAT    bring offline targets back into service
  -s, --show          show all targets
      --dump          print all targets in targets.conf format, without secrets
  -c, --conf FILE     the configuration file (default ` + confDefault + `)
  -f, --force         also delete targets that are in use
  -p, --pretend       print tgtadm commands and change nothing; --execute and
                      --update then treat every target as new
  -v, --verbose       report each change of --execute and --update
  -h, --help          show this help

WHAT is ALL, tid=NUMBER or the name of a target. The file is applied atomically:
if it contains an error, nothing is changed. Its contents are never executed.
Targets that are not in the file are kept.

Exit statuses:
  0    success
  1    the configuration has an error; nothing was changed
  22   the request was refused; the message gives the reason
  107  the cluster was unreachable, or the operation timed out

Examples:
  tgt-admin --execute
  tgt-admin --conf ./targets.conf --update ALL --verbose
`

// adminCommand is a command line of tgt-admin.
type adminCommand struct {
	do      byte // e D o r u s d
	what    string
	conf    string
	force   bool
	pretend bool
	verbose bool
	std     Stdio
}

// RunAdmin runs one command line of tgt-admin, without its name, and returns the
// exit status.
func RunAdmin(ctx context.Context, args []string, std Stdio, connect func(context.Context) (Cluster, error)) int {
	a, err := parseAdmin(args, std)
	if err == nil && a.do == 'h' {
		fmt.Fprint(std.Out, AdminHelp)
		return 0
	}
	if err == nil {
		err = a.run(ctx, connect)
	}
	if err == nil {
		return 0
	}
	return reportError(std, "tgt-admin", err)
}

func parseAdmin(args []string, std Stdio) (*adminCommand, error) {
	gs, rest, err := getopt(adminOptions, args, true)
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 {
		return nil, usage{text: fmt.Sprintf("unrecognized option '%s'", rest[0]), code: einval, try: true}
	}
	a := &adminCommand{conf: confDefault, std: std}
	for _, g := range gs {
		switch g.short {
		case 'c':
			a.conf = g.value
		case 'f':
			a.force = true
		case 'p':
			a.pretend = true
		case 'v':
			a.verbose = true
		case 'C', 'i': // there is no tgtd to choose; errors are never passed over
		default:
			if a.do != 0 && g.short != 'h' {
				return nil, usage{text: "specify only one of --execute, --update, --delete, --offline, --ready, --show and --dump", code: einval, try: true}
			}
			a.do, a.what = g.short, g.value
		}
	}
	if a.do == 0 || a.what == "help" {
		a.do = 'h'
	}
	return a, nil
}

func (a *adminCommand) run(ctx context.Context, connect func(context.Context) (Cluster, error)) error {
	if a.do == 'e' || a.do == 'u' {
		return a.configure(ctx, connect)
	}
	c, err := connect(ctx)
	if err != nil {
		return err
	}
	switch a.do {
	case 's':
		return (&job{request: &request{tid: -1}, c: c, std: a.std}).showTargets(ctx)
	case 'd':
		all, err := c.Read(ctx)
		if err != nil {
			return err
		}
		return WriteConfig(a.std.Out, all)
	}
	return a.each(ctx, c)
}

// configure makes targets, or changes them, as the configuration says.
func (a *adminCommand) configure(ctx context.Context, connect func(context.Context) (Cluster, error)) error {
	conf, err := ReadConfig(a.conf, a.std.In)
	if err != nil {
		return usage{text: err.Error(), code: 1, bare: true}
	}
	conf.AsTgt = true
	one := a.do == 'u' && a.what != "ALL"
	id, numbered := strings.CutPrefix(a.what, "tid=")
	var c Cluster
	if !a.pretend || one && numbered {
		if c, err = connect(ctx); err != nil {
			return err
		}
	}
	if one {
		name := a.what
		if numbered { // which the cluster gives it, whatever the configuration says
			if name, err = numberedTarget(ctx, c, id); err != nil {
				return err
			}
		}
		conf.keep(func(t *admin.Target) bool { return strings.EqualFold(t.Name, name) })
		if len(conf.targets) == 0 {
			return usage{text: fmt.Sprintf("%s does not define the target %s", a.conf, name), code: 1, bare: true}
		}
	}
	if !a.pretend {
		err = a.apply(ctx, c, conf)
	} else {
		conf.pretend(a.std.Out)
	}
	for _, w := range conf.Warnings() {
		fmt.Fprintln(a.std.Err, w)
	}
	return err
}

// numberedTarget returns the name of the target that has a number.
func numberedTarget(ctx context.Context, c Cluster, id string) (string, error) {
	all, err := c.Read(ctx)
	if err != nil {
		return "", err
	}
	if n, err := strconv.ParseUint(id, 10, 32); err == nil {
		if t := all.ByID(uint32(n)); t != nil {
			return t.Name, nil
		}
	}
	return "", usage{text: fmt.Sprintf("There is no target with tid %s, can't continue!", id), code: 1, bare: true}
}

// means tells whether a target is among those that were named.
func (a *adminCommand) means(t *admin.Target) bool {
	if id, ok := strings.CutPrefix(a.what, "tid="); ok {
		return id == strconv.FormatUint(uint64(t.ID), 10)
	}
	return a.what == "ALL" || strings.EqualFold(a.what, t.Name)
}

func (a *adminCommand) apply(ctx context.Context, c Cluster, conf *Config) error {
	done, err := conf.Apply(ctx, c, a.do == 'u')
	var e confError
	if errors.As(err, &e) {
		return usage{text: err.Error(), code: 1, bare: true}
	}
	for _, d := range done {
		if name, there := strings.CutSuffix(d, " already exists"); there {
			fmt.Fprintf(a.std.Out, "# %s already exists!\n", strings.Replace(name, "target", "Target", 1))
		} else if a.verbose {
			fmt.Fprintf(a.std.Out, "# %s\n", d)
		}
	}
	return err
}

// each deletes targets, or takes them off line and back.
func (a *adminCommand) each(ctx context.Context, c Cluster) error {
	all, err := c.Read(ctx)
	if err != nil {
		return err
	}
	var in []report.TargetSession
	if a.do == 'D' && !a.force {
		if in, err = c.AllSessions(ctx); err != nil {
			return err
		}
	}
	used := map[string]bool{}
	for _, s := range in {
		used[s.Target] = true
	}
	found := false
	var names []string
	for _, t := range all.List {
		switch {
		case !a.means(t):
			continue
		case used[t.Name]:
			fmt.Fprintf(a.std.Out, "# Target with tid %d (%s) is in use, it won't be deleted.\n", t.ID, t.Name)
		case a.pretend:
			fmt.Fprintln(a.std.Out, a.line(t))
		default:
			names = append(names, t.Name)
		}
		found = true
	}
	if !found && a.what != "ALL" {
		if a.do != 'D' {
			return refuse(noTarget)
		}
		fmt.Fprintf(a.std.Out, "# Target with name %s does not exist!\n", a.what) // which is what was wanted
	}
	if len(names) == 0 {
		return nil
	}
	return c.Change(ctx, func(all *admin.Targets) error {
		for _, n := range names {
			t, err := all.Find(n)
			switch {
			case errors.Is(err, ashlar.NotExist): // somebody else was faster
			case err != nil:
				return err
			case a.do == 'D':
				all.Remove(t)
			default:
				t.Offline = a.do == 'o'
			}
		}
		return nil
	})
}

// line is what tgtadm would be told.
func (a *adminCommand) line(t *admin.Target) string {
	const begin = "tgtadm -C 0 --lld iscsi"
	switch a.do {
	case 'D':
		return fmt.Sprintf("%s --op delete --mode target --tid=%d", begin, t.ID)
	case 'o':
		return fmt.Sprintf("%s --op update --mode target --tid=%d -n state -v offline", begin, t.ID)
	}
	return fmt.Sprintf("%s --op update --mode target --tid=%d -n state -v ready", begin, t.ID)
}
