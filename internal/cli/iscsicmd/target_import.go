package iscsicmd

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
)

func newTargetImportCmd(inv *command.Invocation) *cobra.Command {
	var pool string
	c := &cobra.Command{
		Use: "import FILE", Short: "migrate the targets and disks of a tgt server",
		Long: `Migrates the iSCSI targets of a tgt server into the cluster. Run the command on
that server. It reads targets.conf and its included files, copies the backing
devices and files into images, and creates the targets with their accounts and
ACLs. Initiators see the same names, secrets, WWIDs and serial numbers as
before. If the cluster already uses a disk's default WWID, that disk gets new
identifiers, with a warning. FILE and the source disks are not modified.

Stop tgtd first, because writes during the copy would be missed. The command
rejects a disk that is mounted or open for writing, and checks the configuration
before it copies. An unknown option is an error, because it may be a misspelled
restriction.

Each target is served as soon as its disks are copied. To resume an interrupted
import, repeat the command. Existing targets are skipped.

Each image is named after its target and LUN. A backing-store of the form
POOL/IMAGE or VOLUME:/path is served without copying.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  systemctl disable --now tgt && ashlar target import /etc/tgt/targets.conf
  ashlar target import /etc/tgt/targets.conf --pool fast`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runTargetImport(c.Context(), inv, a[0], pool) },
	}
	c.Flags().StringVar(&pool, "pool", "default", "pool in which to create the images")
	return c
}

func runTargetImport(ctx context.Context, inv *command.Invocation, file, pool string) error {
	conf, err := inv.ReadHostTargets(file, pool)
	if err == nil {
		err = conf.Unknown()
	}
	if err != nil {
		return exit.Error{Code: exit.Usage, Err: err}
	}
	var missing []*tgtadm.Config
	err = OnTargets(ctx, inv, func(ctx context.Context, s Targets) error {
		inv.WarnOfNoGateway(ctx, s.Conn, "iSCSI")
		missing, err = conf.Missing(ctx, tgtCluster{s})
		return err
	})
	for _, w := range conf.Warnings() {
		fmt.Fprintln(inv.Err, w)
	}
	if err != nil {
		return err
	}
	if err := unused(missing); err != nil {
		return err
	}
	all := []string{}
	for _, one := range missing {
		if err := importDisks(ctx, inv, one.Disks()); err != nil {
			return err
		}
		err := OnTargets(ctx, inv, func(ctx context.Context, s Targets) error {
			done, err := one.Apply(ctx, tgtCluster{s}, false)
			all = append(all, done...)
			return err
		})
		if err != nil {
			return err
		}
		inv.Sayf("%s", all[len(all)-1])
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, all)
	}
	if len(all) == 0 {
		inv.Sayf("all targets in %s already exist", file)
	}
	return nil
}

// importDisks copies the disks of a target into their images, unless another target has had that
// done. The images have their names when all are there: one without a target is not taken for a
// copy, as nobody knows of what moment it is.
func importDisks(ctx context.Context, inv *command.Invocation, disks []tgtadm.Disk) error {
	return imagecmd.WithImages(ctx, inv, func(cl *client.Client) (err error) {
		var all []*imagecmd.IncomingImage
		defer func() {
			for _, in := range all {
				err = errors.Join(err, in.Close(ctx))
			}
		}()
		for _, d := range disks {
			if _, err := cl.Image(ctx, d.Image); err == nil {
				continue
			}
			in, err := imagecmd.CopyIn(ctx, inv, cl, d.BlockSize, d.Path, d.Image)
			if err != nil {
				return err
			}
			all = append(all, in)
			inv.Sayf("imported %s into image %s", d.Path, d.Image)
		}
		for _, in := range all {
			if err := in.Publish(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// unused refuses disks that somebody may write to while they are copied.
func unused(all []*tgtadm.Config) error {
	by := sync.OnceValue(imagecmd.FileWriters)
	var errs []error
	for _, one := range all {
		for _, d := range one.Disks() {
			errs = append(errs, imagecmd.CheckUnused(d.Path, by()))
		}
	}
	return errors.Join(errs...)
}
