package command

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
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// terminalEnv is the environment of a command that runs as a process of its own.
type terminalEnv struct{ inv *Invocation }

// NewInvocation returns the state of a command on a terminal. Do not copy it: the environment of a copy
// would still refer to the original.
func NewInvocation(std Stdio) *Invocation {
	inv := &Invocation{Stdio: std}
	inv.Environment = terminalEnv{inv}
	return inv
}

func (e terminalEnv) Connect() (*admin.Conn, error) {
	conf, err := admin.LoadConfig(e.inv.Cluster)
	if err != nil {
		return nil, err
	}
	conf.Name, conf.Command = CommandName(), e.inv.Logged
	return admin.ConnectConfig(conf)
}

func (e terminalEnv) MountName() string {
	conf, _ := admin.LoadConfig(e.inv.Cluster) // without a client file the name is a placeholder
	return cmp.Or(conf.File, AnyCluster)
}

func (e terminalEnv) ClientConfig() (conf client.Config, volume string, err error) {
	c, err := config.FindClient(e.inv.Cluster, os.LookupEnv)
	if err != nil {
		return conf, "", err
	}
	return client.Config{Cluster: c.Cluster, Masters: c.Masters, Secret: c.Secret, Key: c.Key, NodeFile: c.NodeFile, File: c.File, Name: CommandName(), Command: e.inv.Logged}, c.Volume, nil
}

func (terminalEnv) EndSession(c *client.Client) { CloseClient(c) }

func (terminalEnv) Gateways(ctx context.Context, a *admin.Conn) []admin.GatewayInfo {
	return health.Gateways(ctx, a)
}

func (terminalEnv) Open(file string) (io.ReadCloser, error) { return os.Open(file) }

func (e terminalEnv) ReadSecret(file, env, prompt string) ([]byte, error) {
	if file != "" {
		e.inv.WarnOfReaders(file)
		return readSecretFile(file)
	}
	if prompt == "" {
		return nil, nil
	}
	if s, ok := os.LookupEnv(env); ok {
		return SecretLine([]byte(s))
	}
	if f, ok := e.inv.In.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		fmt.Fprintf(e.inv.Err, "%s: ", prompt)
		b, err := term.ReadPassword(int(f.Fd()))
		fmt.Fprintln(e.inv.Err)
		return b, err
	}
	line, err := bufio.NewReader(io.LimitReader(textenc.NewReader(e.inv.In), 2*secretLineMax)).ReadBytes('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return SecretLine(line)
}

// WarnOfReaders prints a warning if other users can read a file with a secret. Unlike the cluster's
// secret, such a file is still accepted.
func (inv *Invocation) WarnOfReaders(file string) {
	fi, err := os.Stat(file)
	if err != nil || !fi.Mode().IsRegular() {
		return
	}
	if err := config.Private(file, fi); err != nil {
		fmt.Fprintf(inv.Err, "ashlar: %v\n", err)
	}
}

func (e terminalEnv) ReadTargets(file string) (*tgtadm.Config, error) {
	return tgtadm.ReadConfig(file, e.inv.In)
}

func (e terminalEnv) ReadHostTargets(file, pool string) (*tgtadm.Config, error) {
	return tgtadm.ReadHost(file, e.inv.In, pool)
}

// Locate also accepts a path on a mounted volume. The command then uses the cluster of that mount.
func (e terminalEnv) Locate(arg, usage string) (string, error) {
	if _, ok := ParseVolumePath(arg); ok {
		return arg, nil
	}
	cluster, remote, err := LocateOnMount(arg, usage)
	if cluster != "" {
		e.inv.Cluster = cluster
	}
	return remote, err
}

func (e terminalEnv) WriteProgram(dir string, p address.Program) error {
	file := filepath.Join(dir, p.Name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if errors.Is(err, os.ErrExist) {
		if there, _ := os.ReadFile(file); string(there) != p.Text {
			fmt.Fprintln(e.inv.Err, "left:", ashlar.Printable(file), "already exists with different content: rename or remove it, and run the import again")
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
	e.inv.Sayf("wrote %s; copy it to the other gateways", file)
	return nil
}

func (terminalEnv) InConsole() bool { return false }

func (terminalEnv) RecordUndo(console.Call) {}

func (terminalEnv) RejectKey() {}

func (e terminalEnv) PrintTable(t *table.Table) { WriteTable(e.inv.Out, t) }

func (terminalEnv) Browses(console.File) bool { return false }

func (terminalEnv) HidesFileNames() bool { return false }

func (terminalEnv) CompleteFlag(c *cobra.Command, flag string, f cobra.CompletionFunc) {
	_ = c.RegisterFlagCompletionFunc(flag, f) // fails only for a flag that does not exist
}

func (e terminalEnv) UserName() string {
	host, _ := os.Hostname() // the user alone is still useful
	name := fmt.Sprint(os.Getuid())
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return cmp.Or(os.Getenv("SUDO_USER"), name) + "@" + host
}

func (terminalEnv) Asks() bool { return false }
