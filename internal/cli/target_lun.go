package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
)

func newTargetLUNCmd(g *global) *cobra.Command {
	return newNoun("lun", "add, change and remove logical units of a target",
		`What is behind a logical unit is an image, POOL/IMAGE, a snapshot, POOL/IMAGE@NAME,
or a file of a volume, VOLUME:/path. Initiators are told of units that come, go or
change, and need not log in again.`,
		`  ashlar target lun add iqn.2026-01.com.example:disk1 default/disk1
  ashlar target lun remove iqn.2026-01.com.example:disk1 1`,
		newTargetLUNAddCmd(g), newTargetLUNSetCmd(g), newTargetLUNRemoveCmd(g))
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
	f.BoolVar(&o.ReadOnly, "read-only", false, "refuse writes")
	f.BoolVar(&o.Offline, "offline", false, "say that it is not ready")
	f.BoolVar(&o.Removable, "removable", false, "a drive whose medium initiators may eject; --param path=SOURCE changes it")
	f.BoolVar(&o.WriteThrough, "write-through", false, "make each write durable before it is answered")
	f.Uint32Var(&o.BlockSize, "block-size", 0, "512 or 4096 (default: the image's)")
	f.StringVar(&o.Vendor, "vendor", "", "what it says of itself, up to 8 characters")
	f.StringVar(&o.Product, "product", "", "up to 16 characters")
	f.StringVar(&o.Serial, "serial", "", "up to 36 characters (default: from the image's identity)")
	f.Uint64Var(&o.Limits.IOPS, "iops", 0, "commands a second, of all initiators together; 0 is no limit")
	f.StringVar(&o.bandwidth, "bandwidth", "", "bytes a second, as 100MiB, of all initiators together; 0 is no limit")
	f.DurationVar(&o.burst, "burst", 0, "how long's worth may go through at once after a rest (default 1s)")
	f.Uint64Var(&o.PerInitiator.IOPS, "initiator-iops", 0, "commands a second of each initiator")
	f.StringVar(&o.eachBandwidth, "initiator-bandwidth", "", "bytes a second of each initiator")
	f.DurationVar(&o.eachBurst, "initiator-burst", 0, "how long's worth of each may go through at once after a rest")
	f.StringSliceVar(&o.allow, "allow", nil, "only for these of those who may use the target, as in target acl; ALL lifts the restriction")
	f.StringArrayVar(&o.params, "param", nil, "KEY=VALUE, a parameter by tgt's name, as optimal_xfer_len=128; repeat for more")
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
			return usagef("--%s: %v", f.flag, err)
		}
		*f.to = n
	}
	if c.Flags().Changed("allow") {
		l.ACL = admin.ACL{}
	}
	for _, p := range o.params {
		if err := tgtadm.SetParam(l, p); err != nil {
			return usagef("--param %s: %v", p, err)
		}
	}
	return allow(&l.ACL, o.allow)
}

func newTargetLUNAddCmd(g *global) *cobra.Command {
	var o lunOptions
	number := -1
	c := &cobra.Command{
		Use: "add TARGET SOURCE", Short: "add a logical unit",
		Long: "Adds a logical unit to a target, at the lowest free number from 1 on.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target lun add iqn.2026-01.com.example:disk1 default/disk2
  ashlar target lun add 1 main:/images/cd.iso --lun 7 --read-only`,
		Args: args(2, 2), ValidArgsFunction: g.completeTargets,
		RunE: func(c *cobra.Command, a []string) error {
			l := admin.LUN{Source: admin.FullSource(a[1])}
			if err := o.apply(c, &l); err != nil {
				return err
			}
			if number > admin.LUNMax {
				return usagef("--lun %d: at most %d", number, admin.LUNMax)
			}
			return runTargetLUNAdd(c.Context(), g, a[0], l, number)
		},
	}
	o.addFlags(c)
	c.Flags().IntVar(&number, "lun", -1, "its number (default: the lowest that is free)")
	return c
}

func runTargetLUNAdd(ctx context.Context, g *global, target string, l admin.LUN, number int) error {
	return g.onTargets(ctx, func(ctx context.Context, c configured) error {
		info, err := c.client.SourceInfo(ctx, l.Source)
		if err != nil {
			return err
		}
		if l.BlockSize != 0 && l.BlockSize < info.BlockSize {
			return usagef("--block-size %d: the image has blocks of %d", l.BlockSize, info.BlockSize)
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
			return t.AddLUN(l)
		})
		if errors.Is(err, ashlar.Exist) {
			return hintf(err, "`ashlar target lun set` changes it; without --lun a free number is taken")
		}
		if err == nil {
			g.sayf("LUN %d of %s is %s", l.Number, target, l.Source)
		}
		return err
	})
}

// lunArg reads the number of a logical unit.
func lunArg(s string) (uint8, error) {
	n, err := strconv.ParseUint(s, 10, 8)
	if err != nil {
		return 0, usagef("LUN %q: want a number up to %d", s, admin.LUNMax)
	}
	return uint8(n), nil
}

func newTargetLUNSetCmd(g *global) *cobra.Command {
	var o lunOptions
	c := &cobra.Command{
		Use: "set TARGET LUN", Short: "change a logical unit",
		Long: "Changes what is given and leaves the rest.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target lun set iqn.2026-01.com.example:disk1 1 --read-only
  ashlar target lun set 1 1 --iops 500 --burst 10s --initiator-bandwidth 100MiB`,
		Args: args(2, 2), ValidArgsFunction: g.completeTargets,
		RunE: func(c *cobra.Command, a []string) error {
			n, err := lunArg(a[1])
			if err != nil {
				return err
			}
			if c.Flags().NFlag() == 0 {
				return usagef("nothing to set; `ashlar target lun set --help` shows what there is")
			}
			return g.changeTarget(c.Context(), a[0], fmt.Sprintf("LUN %d of %s is changed", n, a[0]), func(t *admin.Target) error {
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

func newTargetLUNRemoveCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "remove TARGET LUN", Short: "take a logical unit away",
		Long: `Takes a logical unit away from a target. What is behind it stays. Commands under
way are aborted, and initiators told; unmount it there first.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target lun remove iqn.2026-01.com.example:disk1 2
  ashlar target lun remove 1 1`,
		Args: args(2, 2), ValidArgsFunction: g.completeTargets,
		RunE: func(c *cobra.Command, a []string) error {
			n, err := lunArg(a[1])
			if err != nil {
				return err
			}
			return g.changeTarget(c.Context(), a[0], fmt.Sprintf("LUN %d of %s is gone; what was behind it stays", n, a[0]),
				func(t *admin.Target) error { return t.RemoveLUN(n) })
		},
	}
}
