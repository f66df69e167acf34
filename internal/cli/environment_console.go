package cli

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
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/plumbing"
)

// consoleNode is the node whose console runs a command. *node.Node implements it.
type consoleNode interface {
	ClientConfig(prefix string) client.Config
	PageConn(conf client.Config, status *ashlar.Status) *admin.Conn
	RecordCommand(by, name, line string, err error)
}

// consoleEnv is the environment of a command that a node runs for its console. It never touches the
// node's files.
type consoleEnv struct {
	g    *global
	n    consoleNode
	call console.Call
	out  *console.Output
}

// newConsoleGlobal returns the state of a command in the console.
func newConsoleGlobal(n consoleNode, call console.Call, out *console.Output) *global {
	g := &global{stdio: stdio{In: strings.NewReader(""), Out: out, Err: out}}
	g.environment = &consoleEnv{g, n, call, out}
	return g
}

// forPage reports whether the command fills a page. Otherwise a user has submitted its form.
func (e *consoleEnv) forPage() bool { return e.call.By == "" }

func (e *consoleEnv) userName() string {
	user, _, _ := strings.Cut(e.call.By, " from ")
	return user
}

// identity names the user and the command for the event log.
func (e *consoleEnv) identity() client.Config {
	conf := e.n.ClientConfig(console.SessionPrefix)
	conf.Name, conf.Command = cmp.Or(e.call.By, conf.Name), e.g.command
	return conf
}

// connect uses the node's own connections for a page.
func (e *consoleEnv) connect() (*admin.Conn, error) {
	if e.forPage() {
		return e.n.PageConn(e.identity(), e.call.Status), nil
	}
	return plumbing.Conn(e.identity()), nil
}

func (*consoleEnv) mountName() string { return anyCluster }

func (e *consoleEnv) clientConfig() (conf client.Config, volume string, err error) {
	conf = e.identity()
	conf.Cred = &ashlar.Cred{} // root, even if the node runs as another user: the roles restrict the commands
	return conf, "", nil
}

// endSession does not make a page wait for the commit that ends the session.
func (e *consoleEnv) endSession(c *client.Client) {
	if e.forPage() {
		go closeClient(c)
		return
	}
	closeClient(c)
}

// gateways reuses the answers that the console has collected for a page.
func (e *consoleEnv) gateways(ctx context.Context, a *admin.Conn) []admin.GatewayInfo {
	if e.call.Status != nil {
		return e.call.Gateways
	}
	return health.Gateways(ctx, a)
}

// open opens a file that was uploaded with the form.
func (e *consoleEnv) open(file string) (io.ReadCloser, error) {
	b, ok := e.call.Files[file]
	if !ok {
		return nil, usagef("the file %q was not uploaded: choose it in the form", file)
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (e *consoleEnv) readSecret(_, _, _ string) ([]byte, error) {
	return secretLine([]byte(e.call.Secret))
}

// readTargets refuses a file that includes other files.
func (e *consoleEnv) readTargets(file string) (*tgtadm.Config, error) {
	f, err := e.open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return tgtadm.ReadAlone(file, f)
}

// readHostTargets also refuses a file that names disks of the host.
func (e *consoleEnv) readHostTargets(file, _ string) (*tgtadm.Config, error) {
	conf, err := e.readTargets(file)
	if err != nil {
		return nil, err
	}
	conf.AsTgt = true
	return conf, nil
}

// locate accepts only VOLUME:/path.
func (*consoleEnv) locate(arg, _ string) (string, error) {
	_, err := needRemote(arg)
	return arg, err
}

// writeProgram only reports that it skips the program.
func (e *consoleEnv) writeProgram(_ string, p address.Program) error {
	fmt.Fprintln(e.out, "left:", p.Name, "is a program, which the console cannot install: run `ashlar address import` in a terminal on each gateway")
	return nil
}

func (*consoleEnv) inConsole() bool { return true }

func (e *consoleEnv) recordUndo(call console.Call) { e.out.OnUndo(call) }

func (e *consoleEnv) rejectKey() { e.out.RejectKey() }

func (e *consoleEnv) printTable(t *table.Table) { e.out.Table(t) }

func (e *consoleEnv) browses(f console.File) bool {
	if e.call.Each != nil {
		e.call.Each(f)
	}
	return e.call.Each != nil
}

func (e *consoleEnv) hidesFileNames() bool { return !e.call.SeesFiles }

func (e *consoleEnv) asks() bool { return e.call.Asks }

// completeFlag does nothing. Cobra keeps a completion function forever, and with it the command
// tree. A node builds a tree for each command that it runs, so it would leak them.
func (*consoleEnv) completeFlag(*cobra.Command, string, cobra.CompletionFunc) {}
