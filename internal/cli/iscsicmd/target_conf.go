package iscsicmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/units"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newTargetDumpCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "dump", Short: "print the configuration of all targets in targets.conf format",
		Long: `Prints the configuration of iSCSI targets in the format of tgt's
targets.conf, for "ashlar target apply". Published images are omitted.

CHAP secrets are replaced by a placeholder. When you apply the dump, each
account keeps its current secret.

The lines naa, scsi_id and scsi_sn keep each LUN's WWID and serial number.
Remove them if you copy targets to a second cluster that the same hosts use.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar target dump >targets.conf
  ashlar --cluster other.toml target dump`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				all, err := s.Read(ctx)
				if err != nil {
					return err
				}
				for _, t := range all.List {
					if err := units.PinIdentities(ctx, s.Client, t, inv.Warn); err != nil {
						return err
					}
				}
				return tgtadm.WriteConfig(inv.Out, all)
			})
		},
	}
}

func newTargetApplyCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "apply FILE", Short: "create or update targets from a targets.conf file",
		Long: `Reads a file in the format of tgt's targets.conf, and creates or updates the
targets in it. Use - as FILE to read standard input. Targets that are not in the
file stay unchanged, except for shared CHAP secrets. A target without
initiator-address or initiator-name lines allows all initiators. Commands in the
file are never executed. A change that weakens an ACL, CHAP or a read-only LUN
needs --force. So does removing or replacing a LUN while a host is logged in.

If the file has an error, the command changes nothing. An unknown option counts
as an error. To ignore unknown options, as tgt does, use "ashlar tgt-admin"
instead.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target apply /etc/tgt/targets.conf
  ashlar target dump | sed s/10.0.0.0/10.1.0.0/ | ashlar target apply - --force`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			conf, err := inv.ReadTargets(a[0])
			if err == nil {
				err = conf.Unknown()
			}
			if err != nil {
				return exit.Error{Code: exit.Usage, Err: err}
			}
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				conf.Normalize = func(t *admin.Target) error { return units.UnpinIdentities(ctx, s.Client, t) }
				done, err := conf.Apply(ctx, tgtCluster{s}, true)
				for _, w := range conf.Warnings() {
					fmt.Fprintln(inv.Err, w)
				}
				if err != nil {
					return err
				}
				inv.WarnOfNoGateway(ctx, s.Conn, "iSCSI")
				if inv.JSON {
					return command.PrintJSON(inv.Out, append([]string{}, done...))
				}
				for _, d := range done {
					inv.Sayf("%s", d)
				}
				return nil
			})
		},
	}
}

func newTargetPortalCmd(inv *command.Invocation) *cobra.Command {
	change := func(verb, done, short, long string, f func(*admin.Targets, string) error) *cobra.Command {
		return &cobra.Command{
			Use: verb + " ADDR[:PORT]", Short: short, Long: long + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
			Example: "  ashlar target portal " + verb + " 10.0.0.1:3261\n  ashlar target portal " + verb + " [fd00::1]",
			Args:    command.Args(1, 1),
			RunE: func(c *cobra.Command, a []string) error {
				err := changeTargets(c.Context(), inv, done+" portal "+a[0], func(all *admin.Targets) error { return f(all, a[0]) })
				if errors.Is(err, ashlar.NotExist) {
					return cmderr.Hintf(err, "if the portal is set in a node's ashlar.toml, remove it from the [gateway] section there")
				}
				return err
			},
		}
	}
	list := &cobra.Command{
		Use: "list", Short: "list the iSCSI portals of the gateways",
		Long: `Lists the iSCSI portals of the gateways, except cleanly stopped ones.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar target portal list
  ashlar target portal list -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				all, err := s.portals(ctx)
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, append([]string{}, all...))
				}
				for _, p := range all {
					inv.Sayf("%s", p)
				}
				return nil
			})
		},
	}
	return command.NewGroup("portal", "manage additional iSCSI listen addresses",
		`Manages cluster-wide iSCSI portals. A portal is an address and port on which a
gateway accepts iSCSI logins. Each gateway in service listens on the portals in
its ashlar.toml. It also listens on a cluster-wide portal whenever its machine
has that IP address, so the portal can follow a floating address from one
gateway to another.`,
		`  ashlar target portal list
  ashlar target portal add 10.0.0.1:3261`,
		list, change("add", "added", "add an iSCSI portal", `Adds an iSCSI portal to the cluster. Every gateway in service that has the IP
address listens on it.`, func(all *admin.Targets, addr string) error {
			if err := all.AddPortal(addr); !errors.Is(err, ashlar.Exist) { // a portal has no settings that could differ
				return err
			}
			return nil
		}),
		change("remove", "removed", "remove an iSCSI portal", `Removes a portal that you added with "ashlar target portal add". Initiators that
are connected through it are asked to log out, and are disconnected after 10
seconds. They stay connected if the gateway listens on that port of all
addresses.`, (*admin.Targets).RemovePortal))
}
