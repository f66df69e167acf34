package forms

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// Node is the node whose console runs a command. *node.Node implements it.
type Node interface {
	ClientConfig(prefix string) client.Config
	PageConn(conf client.Config, status *report.Status) *admin.Conn
	RecordCommand(by, name, line string, err error)
}

// environment is the environment of a command that a node runs for its console. It never touches the
// node's files.
type environment struct {
	inv  *command.Invocation
	n    Node
	call console.Call
	out  *console.Output
}

// newInvocation returns the state of a command in the console.
func newInvocation(n Node, call console.Call, out *console.Output) *command.Invocation {
	inv := &command.Invocation{Stdio: command.Stdio{In: strings.NewReader(""), Out: out, Err: out}}
	inv.Environment = &environment{inv, n, call, out}
	return inv
}

// forPage reports whether the command fills a page. Otherwise a user has submitted its form.
func (e *environment) forPage() bool { return e.call.By == "" }

func (e *environment) UserName() string {
	user, _, _ := strings.Cut(e.call.By, " from ")
	return user
}

// identity names the user and the command for the event log.
func (e *environment) identity() client.Config {
	conf := e.n.ClientConfig(console.SessionPrefix)
	conf.Name, conf.Command = cmp.Or(e.call.By, conf.Name), e.inv.Logged
	return conf
}

// Connect uses the node's own connections for a page.
func (e *environment) Connect() (*admin.Conn, error) {
	if e.forPage() {
		return e.n.PageConn(e.identity(), e.call.Status), nil
	}
	return plumbing.Conn(e.identity()), nil
}

func (*environment) MountName() string { return command.AnyCluster }

func (e *environment) ClientConfig() (conf client.Config, volume string, err error) {
	conf = e.identity()
	conf.Cred = &ashlar.Cred{} // root, even if the node runs as another user: the roles restrict the commands
	return conf, "", nil
}

// EndSession does not make a page wait for the commit that ends the session.
func (e *environment) EndSession(c *client.Client) {
	if e.forPage() {
		go command.CloseClient(c)
		return
	}
	command.CloseClient(c)
}

// Gateways reuses the answers that the console has collected for a page.
func (e *environment) Gateways(ctx context.Context, a *admin.Conn) []admin.GatewayInfo {
	if e.call.Status != nil {
		return e.call.Gateways
	}
	return health.Gateways(ctx, a)
}

// Open opens a file that was uploaded with the form.
func (e *environment) Open(file string) (io.ReadCloser, error) {
	b, ok := e.call.Files[file]
	if !ok {
		return nil, cmderr.Usagef("the file %q was not uploaded: choose it in the form", file)
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (e *environment) ReadSecret(_, _, _ string) ([]byte, error) {
	return command.SecretLine([]byte(e.call.Secret))
}

// ReadTargets refuses a file that includes other files.
func (e *environment) ReadTargets(file string) (*tgtadm.Config, error) {
	f, err := e.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return tgtadm.ReadAlone(file, f)
}

// ReadHostTargets also refuses a file that names disks of the host.
func (e *environment) ReadHostTargets(file, _ string) (*tgtadm.Config, error) {
	conf, err := e.ReadTargets(file)
	if err != nil {
		return nil, err
	}
	conf.AsTgt = true
	return conf, nil
}

// Locate accepts only VOLUME:/path.
func (*environment) Locate(arg, _ string) (string, error) {
	_, err := command.NeedVolumePath(arg)
	return arg, err
}

// WriteProgram only reports that it skips the program.
func (e *environment) WriteProgram(_ string, p address.Program) error {
	fmt.Fprintln(e.out, "left:", p.Name, "is a program, which the console cannot install: run `ashlar address import` in a terminal on each gateway")
	return nil
}

func (*environment) InConsole() bool { return true }

func (e *environment) RecordUndo(call console.Call) { e.out.OnUndo(call) }

func (e *environment) RejectKey() { e.out.RejectKey() }

func (e *environment) PrintTable(t *table.Table) { e.out.Table(t) }

func (e *environment) Browses(f console.File) bool {
	if e.call.Each != nil {
		e.call.Each(f)
	}
	return e.call.Each != nil
}

func (e *environment) HidesFileNames() bool { return !e.call.SeesFiles }

func (e *environment) Asks() bool { return e.call.Asks }

// CompleteFlag does nothing. Cobra keeps a completion function forever, and with it the command
// tree. A node builds a tree for each command that it runs, so it would leak them.
func (*environment) CompleteFlag(*cobra.Command, string, cobra.CompletionFunc) {}
