package iscsicmd

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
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

// lunOptions are the values of a logical unit.
type lunOptions struct {
	admin.LUN
	bandwidth, eachBandwidth string
	burst, eachBurst         time.Duration
	allow                    []string
	params                   []string
}

func (o *lunOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&o.ReadOnly, "read-only", false, "make the LUN read-only")
	f.BoolVar(&o.Offline, "offline", false, "report the LUN as not ready")
	f.BoolVar(&o.Removable, "removable", false, "present a removable medium, which initiators can eject; change it with --param path=SOURCE; switching this flag changes the default WWID and the reservations")
	f.BoolVar(&o.WriteThrough, "write-through", false, "make each write durable before it is acknowledged")
	f.Uint32Var(&o.BlockSize, "block-size", 0, "logical block size in bytes: 512 or 4096 (default and minimum: the image's block size)")
	f.StringVar(&o.Vendor, "vendor", "", "SCSI vendor name, up to 8 characters")
	f.StringVar(&o.Product, "product", "", "SCSI product name, up to 16 characters")
	f.StringVar(&o.Serial, "serial", "", "SCSI serial number, up to 36 characters (default: generated)")
	f.Uint64Var(&o.Limits.IOPS, "iops", 0, "maximum commands per second for all initiators together; 0 means no limit")
	f.StringVar(&o.bandwidth, "bandwidth", "", "maximum bytes per second for all initiators together, such as 100MiB; 0 means no limit")
	f.DurationVar(&o.burst, "burst", 0, "allow bursts above --iops and --bandwidth, by saving up unused I/O for at most this time (default 1s)")
	f.Uint64Var(&o.PerInitiator.IOPS, "initiator-iops", 0, "maximum commands per second for each initiator")
	f.StringVar(&o.eachBandwidth, "initiator-bandwidth", "", "maximum bytes per second for each initiator")
	f.DurationVar(&o.eachBurst, "initiator-burst", 0, "like --burst, for the limits of each initiator")
	f.StringSliceVar(&o.allow, "allow", nil, "allow only these initiators to use the LUN; the target must also allow them (see \"ashlar target acl\"); ALL removes the restriction")
	f.StringArrayVar(&o.params, "param", nil, "set a tgt parameter as KEY=VALUE, such as optimal_xfer_len=128; may be repeated")
}

// apply sets what was given.
func (o *lunOptions) apply(c *cobra.Command, l *admin.LUN) error {
	for _, f := range []struct {
		flag string
		set  func()
	}{
		{"read-only", func() { l.ReadOnly = o.ReadOnly }}, {"offline", func() { l.Offline = o.Offline }},
		{"removable", func() { l.Removable = o.Removable }},
		{"write-through", func() { l.WriteThrough = o.WriteThrough }}, {"block-size", func() { l.BlockSize = o.BlockSize }},
		{"vendor", func() { l.Vendor = o.Vendor }}, {"product", func() { l.Product = o.Product }}, {"serial", func() { l.Serial = o.Serial }},
		{"iops", func() { l.Limits.IOPS = o.Limits.IOPS }}, {"burst", func() { l.Limits.BurstMS = uint64(o.burst.Milliseconds()) }},
		{"initiator-iops", func() { l.PerInitiator.IOPS = o.PerInitiator.IOPS }},
		{"initiator-burst", func() { l.PerInitiator.BurstMS = uint64(o.eachBurst.Milliseconds()) }},
	} {
		if c.Flags().Changed(f.flag) {
			f.set()
		}
	}
	for _, f := range []struct {
		flag, text string
		to         *uint64
	}{
		{"bandwidth", o.bandwidth, &l.Limits.Bandwidth}, {"initiator-bandwidth", o.eachBandwidth, &l.PerInitiator.Bandwidth},
	} {
		if f.text == "" {
			continue
		}
		n, err := config.ParseSize(f.text)
		if err != nil {
			return cmderr.Usagef("--%s: %v", f.flag, err)
		}
		*f.to = n
	}
	if c.Flags().Changed("allow") {
		l.ACL = admin.ACL{}
	}
	for _, p := range o.params {
		if err := tgtadm.SetParam(l, p); err != nil {
			return cmderr.Usagef("invalid --param %s: %v", p, err)
		}
	}
	return AllowInitiators(&l.ACL, o.allow)
}

func newTargetLUNAddCmd(inv *command.Invocation) *cobra.Command {
	var o lunOptions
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
			l := admin.LUN{Source: admin.FullSource(a[1])}
			if err := o.apply(c, &l); err != nil {
				return err
			}
			if number > admin.LUNMax {
				return cmderr.Usagef("invalid --lun %d: must be at most %d", number, admin.LUNMax)
			}
			return runTargetLUNAdd(c.Context(), inv, a[0], l, number)
		},
	}
	o.addFlags(c)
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
	var o lunOptions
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
			if c.Flags().NFlag() == 0 {
				return cmderr.Usagef("nothing to set; `ashlar target lun set --help` lists the settings")
			}
			return changeTarget(c.Context(), inv, a[0], fmt.Sprintf("changed LUN %d of target %s", n, a[0]), func(t *admin.Target) error {
				l := t.LUN(n)
				if l == nil {
					return ashlar.E("change", ashlar.NotExist, fmt.Sprintf("LUN %d of %s", n, t.Name), nil)
				}
				return o.apply(c, l)
			})
		},
	}
	o.addFlags(c)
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
