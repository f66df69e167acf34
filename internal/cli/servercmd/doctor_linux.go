package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/versioncmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/doctor"
)

type doctorOptions struct {
	doctor.Options
	strict bool
	bundle string
	logs   []string
}

// NewDoctor returns `ashlar doctor`.
func NewDoctor(inv *command.Invocation) *cobra.Command {
	var o doctorOptions
	c := &cobra.Command{
		Use:   "doctor",
		Short: "check this machine, and write a support bundle",
		Long: `Checks this machine's configuration, kernel, FUSE, clock, name resolution,
ports, file systems and drives, and its connection to the cluster. Each problem
names the next step. Run the command as root, on a node or on a client. The node
need not be running. Before "ashlar install", describe the planned node with
--disk and --gateway.

The command changes nothing. It connects only to the addresses in this machine's
Ashlar configuration. A check that takes more than 10 seconds fails.

With --bundle, the command also writes a support bundle: an archive with the
versions, the findings, the configuration, the cluster's status and events, and
this machine's logs. Recognizable secrets, keys, tokens and passwords are
removed. Host names, addresses and file names remain.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.CheckFailed),
		Example: `  ashlar doctor
  ashlar doctor --disk /srv/ashlar --gateway
  ashlar doctor --bundle n1.tar.gz`,
		Args: command.Args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error { return runDoctor(c.Context(), inv, o) },
	}
	f := c.Flags()
	f.StringVar(&o.Config, "config", "", "path of the node's configuration file (default: "+config.DefaultServeFile+", if it exists)")
	f.StringArrayVar(&o.Disks, "disk", nil, "also check this directory as a future disk; may be repeated")
	f.BoolVar(&o.Gateway, "gateway", false, "also check the machine as a future gateway")
	f.BoolVar(&o.strict, "strict", false, "exit with status 8 for warnings too, and not only for errors")
	f.StringVar(&o.bundle, "bundle", "", "write a support bundle to this new file, as a tar archive compressed with gzip")
	f.StringArrayVar(&o.logs, "log", nil, "add this log file to the bundle, besides the journal and "+doctor.DefaultLog+"; may be repeated")
	return c
}

// doctorOutput is the JSON output of `ashlar doctor`.
type doctorOutput struct {
	*doctor.Report
	Bundle  string   `json:"bundle,omitempty"`
	Missing []string `json:"missing_from_bundle,omitempty"`
}

func runDoctor(ctx context.Context, inv *command.Invocation, o doctorOptions) (err error) {
	if len(o.logs) > 0 && o.bundle == "" {
		return cmderr.Usagef("--log requires --bundle")
	}
	o.Cluster = inv.Cluster
	d := doctor.New(ctx, o.Options)
	out := doctorOutput{Report: d.Check(ctx), Bundle: o.bundle}
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, f := range out.Findings {
		inv.Sayf("%-7s  %-13s  %s", f.Level, f.Check, f.What)
		if f.Next != "" {
			inv.Sayf("%24snext: %s", "", f.Next)
		}
	}
	inv.Sayf("\nerrors: %d, warnings: %d", out.Errors, out.Warnings)
	if o.bundle != "" {
		if out.Missing, err = writeBundle(ctx, d, o, out.Report); err != nil {
			return err
		}
		inv.Sayf("wrote the support bundle %s; it has host names, addresses and file names, so read it before you publish it", o.bundle)
		for _, m := range out.Missing {
			inv.Sayf("  not included: %s", m)
		}
	}
	if inv.JSON {
		err = command.PrintJSON(inv.Out, out)
	}
	if err == nil && (out.Errors > 0 || o.strict && out.Warnings > 0) {
		return exit.Error{Code: exit.CheckFailed, Err: command.ErrReported}
	}
	return err
}

// writeBundle creates the file of a support bundle, and removes it again after a failure.
func writeBundle(ctx context.Context, d *doctor.Doctor, o doctorOptions, r *doctor.Report) (missing []string, err error) {
	f, err := os.OpenFile(o.bundle, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil, cmderr.Hintf(command.Failf(ashlar.Exist, "cannot write the support bundle: %s already exists", o.bundle), "remove the file, or choose another name")
	}
	if err == nil {
		missing, err = d.WriteBundle(ctx, f, doctor.BundleOptions{Report: r, Version: versioncmd.Current(), Logs: o.logs})
		if err = errors.Join(err, f.Close()); err != nil {
			err = errors.Join(err, os.Remove(o.bundle))
		}
	}
	if err != nil {
		return nil, exit.Error{Code: exit.Failed, Err: fmt.Errorf("cannot write the support bundle: %w", err)}
	}
	return missing, nil
}
