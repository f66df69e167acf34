package iscsicmd

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newTargetLUNCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("lun", "add, change and remove the logical units (LUNs) of a target",
		`Manages the logical units (LUNs) of an iSCSI target.

Initiators are notified when a LUN is added, changed or removed. They must log
in again when the target gains its first or loses its last LUN with --allow.`,
		`  ashlar target lun add iqn.2026-01.com.example:disk1 default/disk1
  ashlar target lun remove iqn.2026-01.com.example:disk1 1`,
		inv.WithForceFlag(newTargetLUNAddCmd(inv)), inv.WithForceFlag(newTargetLUNSetCmd(inv)), inv.WithForceFlag(newTargetLUNRemoveCmd(inv)))
}

const paramHelp = "set a tgt parameter as KEY=VALUE, such as optimal_xfer_len=128; may be repeated"

// changeLUN applies the given settings, and then the values of --param.
func changeLUN(l *admin.LUN, given field.Changes, params []string) error {
	schema.LUNs.Apply(l, given)
	for _, p := range params {
		if err := tgtadm.SetParam(l, p); err != nil {
			return cmderr.Usagef("invalid --param %s: %v", p, err)
		}
	}
	return nil
}

func newTargetLUNAddCmd(inv *command.Invocation) *cobra.Command {
	var params []string
	given := field.Changes{}
	number := -1
	c := &cobra.Command{
		Use: "add TARGET SOURCE", Short: "add a LUN to a target",
		Long: `Adds a LUN to an iSCSI target. SOURCE is an image (POOL/IMAGE), a snapshot
(POOL/IMAGE@NAME), or a file (VOLUME:/path).

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target lun add iqn.2026-01.com.example:disk1 default/disk2
  ashlar target lun add 1 main:/images/cd.iso --lun 7 --read-only`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			l := schema.LUNs.New(nil)
			l.Source = admin.FullSource(a[1])
			if err := changeLUN(l, given, params); err != nil {
				return err
			}
			if number > admin.LUNMax {
				return cmderr.Usagef("invalid --lun %d: must be at most %d", number, admin.LUNMax)
			}
			return runTargetLUNAdd(c.Context(), inv, a[0], *l, number)
		},
	}
	inv.AddCreateFlags(c, given, schema.LUNs.Fields)
	c.Flags().StringArrayVar(&params, "param", nil, paramHelp)
	c.Flags().IntVar(&number, "lun", -1, "LUN number; -1 selects the lowest free number above 0")
	return c
}

func runTargetLUNAdd(ctx context.Context, inv *command.Invocation, target string, l admin.LUN, number int) error {
	return OnTargets(ctx, inv, func(ctx context.Context, c Targets) error {
		info, err := c.Client.SourceInfo(ctx, l.Source)
		if err != nil {
			return err
		}
		if l.BlockSize != 0 && l.BlockSize < info.BlockSize {
			return cmderr.Usagef("invalid --block-size %d: must be at least the image's block size, which is %d", l.BlockSize, info.BlockSize)
		}
		err = c.Change(ctx, func(all *admin.Targets) error {
			t, err := all.Find(target)
			if err != nil {
				return err
			}
			if l.Number = uint8(number); number < 0 {
				if l.Number, err = t.FreeLUN(); err != nil {
					return err
				}
			}
			if old := t.LUN(l.Number); old != nil && l.Check() == nil && reflect.DeepEqual(*old, l) {
				return nil
			}
			return t.AddLUN(l)
		})
		if errors.Is(err, ashlar.Exist) {
			return cmderr.Hintf(err, "omit --lun to use a free number, or change the existing LUN with `ashlar target lun set`")
		}
		if err == nil {
			inv.Sayf("added LUN %d to target %s, backed by %s", l.Number, target, l.Source)
		}
		return err
	})
}

// LUNArg reads the number of a logical unit.
func LUNArg(s string) (uint8, error) {
	n, err := strconv.ParseUint(s, 10, 8)
	if err != nil {
		return 0, cmderr.Usagef("invalid LUN %q: must be a number from 0 to %d", s, admin.LUNMax)
	}
	return uint8(n), nil
}

func newTargetLUNSetCmd(inv *command.Invocation) *cobra.Command {
	var params []string
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set TARGET LUN", Short: "change the settings of a LUN",
		Long: `Changes the settings of a LUN, such as its I/O limits. Settings that you do not
give stay unchanged. Making the LUN writable, or showing it to more initiators,
needs --force. So does a new block size or identity while a host is logged in.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target lun set iqn.2026-01.com.example:disk1 1 --read-only
  ashlar target lun set 1 1 --iops 500 --burst 10s --initiator-bandwidth 100MiB`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			n, err := LUNArg(a[1])
			if err != nil {
				return err
			}
			if len(given)+len(params) == 0 {
				return command.NothingToSet(c, "--param")
			}
			return changeTarget(c.Context(), inv, a[0], fmt.Sprintf("changed LUN %d of target %s", n, a[0]), func(t *admin.Target) error {
				l := t.LUN(n)
				if l == nil {
					return ashlar.E("change", ashlar.NotExist, fmt.Sprintf("LUN %d of %s", n, t.Name), nil)
				}
				return changeLUN(l, given, params)
			})
		},
	}
	inv.AddSetFlags(c, given, schema.LUNs.Fields)
	c.Flags().StringArrayVar(&params, "param", nil, paramHelp)
	return c
}

func newTargetLUNRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove TARGET LUN", Short: "remove a LUN from a target",
		Long: `Removes a LUN from an iSCSI target. The image or file behind it is kept.
Commands in progress are aborted, so unmount the disk on the initiators first.
While an initiator that sees the LUN is logged in, the command needs --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target lun remove iqn.2026-01.com.example:disk1 2
  ashlar target lun remove 1 1`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			n, err := LUNArg(a[1])
			if err != nil {
				return err
			}
			return changeTarget(c.Context(), inv, a[0], fmt.Sprintf("removed LUN %d from target %s; its image or file was kept", n, a[0]),
				func(t *admin.Target) error { return t.RemoveLUN(n) })
		},
	}
}
