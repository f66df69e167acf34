// Package cli is the command line of Ashlar. It assembles the command tree and runs one command line.
//
// Each package below it whose name ends in "cmd" has one group of commands. Package command has the
// parts that all commands share, and package forms offers the commands in the web console.
//
// A command has an options struct, a constructor with its help, and a run function that takes a
// context, the invocation, the options and the arguments.
package cli

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/alertcmd"
	"github.com/ashlarfs/ashlar/internal/cli/backupcmd"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/configcmd"
	"github.com/ashlarfs/ashlar/internal/cli/consolecmd"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/fscmd"
	"github.com/ashlarfs/ashlar/internal/cli/gatewaycmd"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
	"github.com/ashlarfs/ashlar/internal/cli/keycmd"
	"github.com/ashlarfs/ashlar/internal/cli/lockcmd"
	"github.com/ashlarfs/ashlar/internal/cli/mountcmd"
	"github.com/ashlarfs/ashlar/internal/cli/nfscmd"
	"github.com/ashlarfs/ashlar/internal/cli/poolcmd"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/cli/servercmd"
	"github.com/ashlarfs/ashlar/internal/cli/smbcmd"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/cli/statuscmd"
	"github.com/ashlarfs/ashlar/internal/cli/trashcmd"
	"github.com/ashlarfs/ashlar/internal/cli/versioncmd"
	"github.com/ashlarfs/ashlar/internal/cli/volumecmd"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Run runs the command line of this process and returns its exit status. release is the version
// that the binary was built as, or empty.
func Run(release string) int {
	versioncmd.BuildVersion = release
	if status, ok := runWatchdog(); ok {
		return status
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return Main(ctx, os.Args, command.Stdio{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
}

// Main runs one command line and returns its exit status. Canceling the context stops the command cleanly.
func Main(ctx context.Context, args []string, std command.Stdio) int {
	inv := command.NewInvocation(std)
	inv.Args = args
	if name, rest, ok := iscsicmd.CalledAs(args); ok {
		return iscsicmd.RunTgt(ctx, inv, name, rest)
	}
	root := NewRoot(inv)
	if status, ok := mountcmd.RunMountHelper(ctx, inv, root, args); ok {
		return status
	}
	root.SetArgs(singleDashJSON(args[1:]))
	return command.ReportError(inv, root.ExecuteContext(ctx))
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

// NewRoot builds the whole tree of commands.
func NewRoot(inv *command.Invocation) *cobra.Command {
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

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable, exit.AtRisk, exit.Damaged, exit.LockLost, exit.CheckFailed, exit.Differs),
		Example: `  ashlar dev up --dir ./try --mount ./try/mnt
  ashlar --cluster ./try/client.toml status`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          command.RejectUnknownCommand,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.PersistentPreRun = func(c *cobra.Command, a []string) { inv.Logged = command.LoggedCommand(c, a) }
	root.SetIn(inv.In)
	root.SetOut(inv.Out)
	root.SetErr(inv.Err)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if c.HasSubCommands() && c.Flags().NArg() > 0 { // the flag is one of a command that was misspelt
			return command.RejectUnknownCommand(c, c.Flags().Args())
		}
		return cmderr.Usagef("%v; see `%s --help`", command.FlagError(err), c.CommandPath())
	})
	root.PersistentFlags().StringVar(&inv.Cluster, "cluster", "", "cluster to use: a client file, or master addresses as host:port,host:port")
	root.PersistentFlags().BoolVar(&inv.JSON, "json", false, "print the output as JSON (-json also works)")
	root.AddCommand(
		statuscmd.NewStatus(inv), statuscmd.NewTop(inv), statuscmd.NewMonitoring(inv), statuscmd.NewWhy(inv), statuscmd.NewEvents(inv), statuscmd.NewUsage(inv),
		clustercmd.NewNode(inv), clustercmd.NewDisk(inv), clustercmd.NewRepair(inv), clustercmd.NewScrub(inv), clustercmd.NewLost(inv),
		poolcmd.NewPool(inv), poolcmd.NewTier(inv),
		volumecmd.NewVolume(inv), volumecmd.NewQuota(inv),
		fscmd.NewFS(inv), imagecmd.NewImage(inv), snapshotcmd.NewSnapshot(inv), trashcmd.NewTrash(inv), lockcmd.NewLock(inv),
		gatewaycmd.NewGateway(inv), gatewaycmd.NewAddress(inv), gatewaycmd.NewDNS(inv),
		iscsicmd.NewTarget(inv), iscsicmd.NewTgtadm(inv), iscsicmd.NewTgtAdmin(inv),
		smbcmd.NewShare(inv), smbcmd.NewSMB(inv), smbcmd.NewCTDB(inv),
		nfscmd.NewExport(inv), s3cmd.NewBucket(inv),
		backupcmd.NewBackup(inv), backupcmd.NewSend(inv), backupcmd.NewReceive(inv), backupcmd.NewMetadata(inv),
		keycmd.NewKey(inv), keycmd.NewTrust(inv), servercmd.NewEncryption(inv),
		alertcmd.NewAlert(inv), configcmd.NewConfig(inv), consolecmd.NewConsole(inv),
		versioncmd.NewVersion(inv), versioncmd.NewUpgrade(inv), newManCmd(inv),
	)
	root.AddCommand(linuxCommands(inv)...)
	command.CheckFlagValues(root)
	return root
}
