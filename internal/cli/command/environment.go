package command

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// Environment is how a command that the console offers reaches the outside. A terminal gives the
// command the files, mounts and input of this machine. The console runs the command inside a node,
// and gives it only the form that the user sent.
type Environment interface {
	// Connect returns a connection for administration, which the caller must close. It does not dial.
	Connect() (*admin.Conn, error)
	// MountName returns the name of the cluster for an example of a mount, or AnyCluster.
	MountName() string
	// UserName names the person who runs the command.
	UserName() string
	// ClientConfig returns the configuration for a session, and the default volume, if any.
	ClientConfig() (conf client.Config, volume string, err error)
	// EndSession closes a session that has written no file.
	EndSession(*client.Client)
	// Gateways returns the gateways with their state.
	Gateways(context.Context, *admin.Conn) []admin.GatewayInfo

	// Open opens a file that the user named.
	Open(file string) (io.ReadCloser, error)
	// ReadSecret reads a secret from a file, from the environment variable env, or from the user.
	// Without a prompt the secret is optional, and the user is not asked for it.
	ReadSecret(file, env, prompt string) ([]byte, error)
	// ReadTargets reads a targets.conf whose logical units are in the cluster.
	ReadTargets(file string) (*tgtadm.Config, error)
	// ReadHostTargets reads the targets.conf of a tgt host, whose disks become images in a pool.
	ReadHostTargets(file, pool string) (*tgtadm.Config, error)
	// Locate converts a path argument to VOLUME:/path. usage is the advice for a path in no volume.
	Locate(arg, usage string) (string, error)
	// WriteProgram installs a gateway's program in a directory, unless the program exists.
	WriteProgram(dir string, p address.Program) error

	// InConsole reports whether a node runs the command for its console.
	InConsole() bool
	// RecordUndo passes the console a call that removes an object which the command has created.
	RecordUndo(console.Call)
	// RejectKey makes the console ask for the key of a backup again.
	RejectKey()

	// PrintTable adds a table to the command's output.
	PrintTable(*table.Table)
	// Browses passes a listed file to the console's file browser. If it returns false, the command prints the file.
	Browses(console.File) bool
	// HidesFileNames reports whether the user's role in the console may not see the names of files.
	HidesFileNames() bool
	// Asks reports whether a person can still be asked about an effect that needs no --force.
	Asks() bool
	// CompleteFlag sets the shell completion of a flag.
	CompleteFlag(c *cobra.Command, flag string, f cobra.CompletionFunc)
}

// AnyCluster stands in an example for a cluster without a known client file.
const AnyCluster = "CLUSTER"

// ReadTextFile is readFile for a text, which it returns in UTF-8 and without a byte order mark.
func (inv *Invocation) ReadTextFile(file string, limit int64) ([]byte, error) {
	f, err := inv.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(textenc.NewReader(f), limit+1))
}

// ReadText reads a file to import, or standard input for "-". It stops one byte after the size limit, so that the
// parser can detect a file that is too large.
func ReadText(inv *Invocation, file string) (string, error) {
	in := inv.In
	if file != "-" {
		f, err := inv.Open(file)
		if err != nil {
			return "", err
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, address.ImportMax+1))
	return string(b), err
}

// caFileMax is the largest CA file, in bytes. Some distributions put long comments into their bundles.
const caFileMax = 1 << 20

// ReadAuthorities returns the text of a --ca-file, or "" if the flag is not given.
func (inv *Invocation) ReadAuthorities(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	b, err := inv.ReadTextFile(file, caFileMax)
	switch {
	case err != nil:
		return "", err
	case len(b) > caFileMax:
		return "", cmderr.Usagef("--ca-file %s is larger than %s: give only the CAs that the server needs", file, config.FormatSize(caFileMax))
	case len(b) == 0:
		return "", cmderr.Usagef("--ca-file %s is empty", file)
	}
	return string(b), nil
}

// ReadCredential is ReadSecret for a secret that is text.
func (inv *Invocation) ReadCredential(file, env, prompt string) (string, error) {
	b, err := inv.ReadSecret(file, env, prompt)
	return string(b), err
}
