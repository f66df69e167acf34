package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// environment is how a command that the console offers reaches the outside. A terminal gives the
// command the files, mounts and input of this machine. The console runs the command inside a node,
// and gives it only the form that the user sent.
type environment interface {
	// connect returns a connection for administration, which the caller must close. It does not dial.
	connect() (*admin.Conn, error)
	// mountName returns the name of the cluster for an example of a mount, or anyCluster.
	mountName() string
	// userName names the person who runs the command.
	userName() string
	// clientConfig returns the configuration for a session, and the default volume, if any.
	clientConfig() (conf client.Config, volume string, err error)
	// endSession closes a session that has written no file.
	endSession(*client.Client)
	// gateways returns the gateways with their state.
	gateways(context.Context, *admin.Conn) []admin.GatewayInfo

	// open opens a file that the user named.
	open(file string) (io.ReadCloser, error)
	// readSecret reads a secret from a file, from the environment variable env, or from the user.
	// Without a prompt the secret is optional, and the user is not asked for it.
	readSecret(file, env, prompt string) ([]byte, error)
	// readTargets reads a targets.conf whose logical units are in the cluster.
	readTargets(file string) (*tgtadm.Config, error)
	// readHostTargets reads the targets.conf of a tgt host, whose disks become images in a pool.
	readHostTargets(file, pool string) (*tgtadm.Config, error)
	// locate converts a path argument to VOLUME:/path. usage is the advice for a path in no volume.
	locate(arg, usage string) (string, error)
	// writeProgram installs a gateway's program in a directory, unless the program exists.
	writeProgram(dir string, p address.Program) error

	// inConsole reports whether a node runs the command for its console.
	inConsole() bool
	// recordUndo passes the console a call that removes an object which the command has created.
	recordUndo(console.Call)
	// rejectKey makes the console ask for the key of a backup again.
	rejectKey()

	// printTable adds a table to the command's output.
	printTable(*table.Table)
	// browses passes a listed file to the console's file browser. If it returns false, the command prints the file.
	browses(console.File) bool
	// hidesFileNames reports whether the user's role in the console may not see the names of files.
	hidesFileNames() bool
	// asks reports whether a person can still be asked about an effect that needs no --force.
	asks() bool
	// completeFlag sets the shell completion of a flag.
	completeFlag(c *cobra.Command, flag string, f cobra.CompletionFunc)
}

// anyCluster stands in an example for a cluster without a known client file.
const anyCluster = "CLUSTER"

// readFile reads at most limit+1 bytes of a file that the user named, so that the caller can detect
// a file that is too large.
func (g *global) readFile(file string, limit int64) ([]byte, error) {
	f, err := g.open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit+1))
}

// readTextFile is readFile for a text, which it returns in UTF-8 and without a byte order mark.
func (g *global) readTextFile(file string, limit int64) ([]byte, error) {
	f, err := g.open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(withoutByteOrderMark(f), limit+1))
}
