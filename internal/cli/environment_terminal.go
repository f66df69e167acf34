package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// terminalEnv is the environment of a command that runs as a process of its own.
type terminalEnv struct{ g *global }

// newGlobal returns the state of a command on a terminal. Do not copy it: the environment of a copy
// would still refer to the original.
func newGlobal(std stdio) *global {
	g := &global{stdio: std}
	g.environment = terminalEnv{g}
	return g
}

// forCluster returns the state of the same command for another cluster.
func (g *global) forCluster(cluster string) *global {
	to := newGlobal(g.stdio)
	to.cluster, to.json, to.command = cluster, g.json, g.command
	return to
}

func (e terminalEnv) connect() (*admin.Conn, error) {
	conf, err := admin.LoadConfig(e.g.cluster)
	if err != nil {
		return nil, err
	}
	conf.Name, conf.Command = commandName(), e.g.command
	return admin.ConnectConfig(conf)
}

func (e terminalEnv) mountName() string {
	conf, _ := admin.LoadConfig(e.g.cluster) // without a client file the name is a placeholder
	return cmp.Or(conf.File, anyCluster)
}

func (e terminalEnv) clientConfig() (conf client.Config, volume string, err error) {
	c, err := config.FindClient(e.g.cluster, os.LookupEnv)
	if err != nil {
		return conf, "", err
	}
	return client.Config{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile, File: c.File, Name: commandName(), Command: e.g.command}, c.Volume, nil
}

func (terminalEnv) endSession(c *client.Client) { closeClient(c) }

func (terminalEnv) gateways(ctx context.Context, a *admin.Conn) []admin.GatewayInfo {
	return health.Gateways(ctx, a)
}

func (terminalEnv) open(file string) (io.ReadCloser, error) { return os.Open(file) }

func (e terminalEnv) readSecret(file, env, prompt string) ([]byte, error) {
	if file != "" {
		e.g.warnOfReaders(file)
		return readSecretFile(file)
	}
	if prompt == "" {
		return nil, nil
	}
	if s, ok := os.LookupEnv(env); ok {
		return secretLine([]byte(s))
	}
	if f, ok := e.g.In.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		fmt.Fprintf(e.g.Err, "%s: ", prompt)
		b, err := term.ReadPassword(int(f.Fd()))
		fmt.Fprintln(e.g.Err)
		return b, err
	}
	line, err := bufio.NewReader(io.LimitReader(withoutByteOrderMark(e.g.In), 2*secretLineMax)).ReadBytes('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return secretLine(line)
}

// warnOfReaders prints a warning if other users can read a file with a secret. Unlike the cluster's
// secret, such a file is still accepted, so that existing scripts keep working.
func (g *global) warnOfReaders(file string) {
	fi, err := os.Stat(file)
	if err != nil || !fi.Mode().IsRegular() {
		return
	}
	if err := config.Private(file, fi); err != nil {
		fmt.Fprintf(g.Err, "ashlar: %v\n", err)
	}
}

func (e terminalEnv) readTargets(file string) (*tgtadm.Config, error) {
	return tgtadm.ReadConfig(file, e.g.In)
}

func (e terminalEnv) readHostTargets(file, pool string) (*tgtadm.Config, error) {
	return tgtadm.ReadHost(file, e.g.In, pool)
}

// locate also accepts a path on a mounted volume. The command then uses the cluster of that mount.
func (e terminalEnv) locate(arg, usage string) (string, error) {
	if _, ok := parseRemote(arg); ok {
		return arg, nil
	}
	cluster, remote, err := locateOnMount(arg, usage)
	if cluster != "" {
		e.g.cluster = cluster
	}
	return remote, err
}

func (e terminalEnv) writeProgram(dir string, p address.Program) error {
	file := filepath.Join(dir, p.Name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if errors.Is(err, os.ErrExist) {
		if there, _ := os.ReadFile(file); string(there) != p.Text {
			fmt.Fprintln(e.g.Err, "left:", ashlar.Printable(file), "already exists with different content: rename or remove it, and run the import again")
		}
		return nil
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(p.Text)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	e.g.sayf("wrote %s; copy it to the other gateways", file)
	return nil
}

func (terminalEnv) inConsole() bool { return false }

func (terminalEnv) recordUndo(console.Call) {}

func (terminalEnv) rejectKey() {}

func (e terminalEnv) printTable(t *table.Table) { writeTable(e.g.Out, t) }

func (terminalEnv) browses(console.File) bool { return false }

func (terminalEnv) hidesFileNames() bool { return false }

func (terminalEnv) completeFlag(c *cobra.Command, flag string, f cobra.CompletionFunc) {
	_ = c.RegisterFlagCompletionFunc(flag, f) // fails only for a flag that does not exist
}

func (e terminalEnv) userName() string {
	host, _ := os.Hostname() // the user alone is still useful
	name := fmt.Sprint(os.Getuid())
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return cmp.Or(os.Getenv("SUDO_USER"), name) + "@" + host
}

func (terminalEnv) asks() bool { return false }
