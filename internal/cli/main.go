// Package cli is the command line of Ashlar: flags, help and printing.
//
// A command has an options struct, a constructor with its help, and a run function that takes a
// context, the options and the arguments.
package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/ashlarfs/ashlar"
)

// Run runs the command line of this process and returns its exit status. release is the version
// that the binary was built as, or empty.
func Run(release string) int {
	version = release
	if status, ok := runWatchdog(); ok {
		return status
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return Main(ctx, os.Args, stdio{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
}

// stdio is where a command reads and prints.
type stdio struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
}

// terminal tells whether progress can be drawn: on standard error, so that
// standard output stays what was asked for.
func (s stdio) terminal() bool {
	f, ok := s.Err.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// global is what every command has besides its own options.
type global struct {
	environment
	stdio
	cluster string   // --cluster
	json    bool     // --json
	force   bool     // --force of a command that can weaken a restriction
	args    []string // the command line
	command string   // as the event log is to have it
}

// Main runs one command line and returns its exit status. A context that is
// canceled stops the command in order.
func Main(ctx context.Context, args []string, std stdio) int {
	g := newGlobal(std)
	g.args = args
	if name, rest, ok := calledAs(args); ok {
		return runTgt(ctx, g, name, rest)
	}
	root := newRootCmd(g)
	if status, ok := runMountHelper(ctx, g, root, args); ok {
		return status
	}
	root.SetArgs(singleDashJSON(args[1:]))
	return report(g, root.ExecuteContext(ctx))
}

// singleDashJSON lets -json be written for --json, as Go's own tools do.
func singleDashJSON(args []string) []string {
	out := make([]string, len(args))
	for i, a := range args {
		if a == "--" {
			copy(out[i:], args[i:])
			break
		}
		if a == "-json" || strings.HasPrefix(a, "-json=") {
			a = "-" + a
		}
		out[i] = a
	}
	return out
}

// newRootCmd builds the whole tree of commands.
func newRootCmd(g *global) *cobra.Command {
	root := &cobra.Command{
		Use:   "ashlar",
		Short: "highly available file and block storage on ordinary Linux machines",
		Long: `Ashlar turns a few Linux machines into highly available storage for files and
block devices. Clients use it through a FUSE mount, NFS, SMB, S3, iSCSI, NBD or
the Go SDK.

Choose the cluster with --cluster. The value is either a client file, or a list
of master addresses such as host:port,host:port. "ashlar install", "ashlar key
create" and "ashlar dev up" write client files. Without --cluster, Ashlar uses
the environment variable ASHLAR_CLUSTER, and then /etc/ashlar/client.toml.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable, exitAtRisk, exitDamaged, exitLockLost, exitCheckFailed, exitDiffers),
		Example: `  ashlar dev up --dir ./try --mount ./try/mnt
  ashlar --cluster ./try/client.toml status`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          noCommand,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.PersistentPreRun = func(c *cobra.Command, a []string) { g.command = loggedCommand(c, a) }
	root.SetIn(g.In)
	root.SetOut(g.Out)
	root.SetErr(g.Err)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if c.HasSubCommands() && c.Flags().NArg() > 0 { // the flag is one of a command that was misspelt
			return noCommand(c, c.Flags().Args())
		}
		return usagef("%v; see `%s --help`", flagError(err), c.CommandPath())
	})
	root.PersistentFlags().StringVar(&g.cluster, "cluster", "", "cluster to use: a client file, or master addresses as host:port,host:port")
	root.PersistentFlags().BoolVar(&g.json, "json", false, "print the output as JSON (-json also works)")
	root.AddCommand(
		newStatusCmd(g), newTopCmd(g), newMonitoringCmd(g), newWhyCmd(g), newEventsCmd(g), newUsageCmd(g),
		newNodeCmd(g), newDiskCmd(g), newRepairCmd(g), newScrubCmd(g), newLostCmd(g),
		newPoolCmd(g), newTierCmd(g),
		newVolumeCmd(g), newQuotaCmd(g),
		newFSCmd(g), newImageCmd(g), newSnapshotCmd(g), newTrashCmd(g), newLockCmd(g),
		newGatewayCmd(g), newAddressCmd(g), newDNSCmd(g),
		newTargetCmd(g), newTgtadmCmd(g), newTgtAdminCmd(g),
		newShareCmd(g), newSMBCmd(g), newCtdbCmd(g),
		newExportCmd(g), newBucketCmd(g),
		newBackupCmd(g), newSendCmd(g), newReceiveCmd(g), newMetadataCmd(g),
		newKeyCmd(g), newTrustCmd(g), newEncryptionCmd(g),
		newAlertCmd(g), newConfigCmd(g), newConsoleCmd(g),
		newVersionCmd(g), newUpgradeCmd(g), newManCmd(g),
	)
	root.AddCommand(linuxCommands(g)...)
	checkFlagValues(root)
	return root
}

// args checks the number of arguments and says how the command is called if
// it is wrong. maxArgs below 0 means any number.
func args(minArgs, maxArgs int) cobra.PositionalArgs {
	return func(c *cobra.Command, a []string) error {
		if len(a) < minArgs || maxArgs >= 0 && len(a) > maxArgs {
			return usagef("wrong number of arguments (%d); usage: %s", len(a), c.UseLine())
		}
		return nil
	}
}

// noCommand refuses what is left after the commands there are.
func noCommand(c *cobra.Command, a []string) error {
	if len(a) > 0 {
		err := usagef("unknown command %q; see `%s --help`", a[0], c.CommandPath())
		c.SuggestionsMinimumDistance = 2
		if like := c.SuggestionsFor(a[0]); len(like) > 0 {
			err = hintf(err, "did you mean `%s %s`?", c.CommandPath(), like[0])
		}
		return err
	}
	return nil
}

// newNoun makes a command that only holds others.
func newNoun(use, short, long, example string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Example: example,
		Long: long + "\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Args: noCommand,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(verbs...)
	return c
}

// sayf prints a line for people, who are shown what it is made of as ashlar.Printable has it: nothing with
// --json, whose output is data.
func (g *global) sayf(format string, a ...any) {
	if !g.json {
		fmt.Fprintf(g.Out, format+"\n", ashlar.PrintableArgs(a)...)
	}
}
