package gatewaycmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// NewGateway returns `ashlar gateway`.
func NewGateway(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("gateway", "manage gateways, the nodes that serve iSCSI, NFS, SMB and S3",
		`Manages gateways, the nodes that serve iSCSI, NFS, SMB and S3.

Every gateway serves every iSCSI target. Each image is owned by one gateway at a
time, and the other gateways forward writes to that owner. If the owner fails,
the other gateways take over its images.`,
		`  ashlar gateway list
  ashlar gateway drain n2`,
		newGatewayListCmd(inv), newGatewayInfoCmd(inv), newGatewayDrainCmd(inv), newGatewayUndrainCmd(inv))
}

func newGatewayListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the gateways with their images and iSCSI sessions",
		Long: `Lists every gateway, even a stopped one, with its state, its iSCSI portals and
up to three of its images. PORT is the number of the gateway's SCSI target port
group, not a TCP port. PATHS is the number of iSCSI sessions on the gateway.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar gateway list
  ashlar gateway list -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, _ []string) error {
			all, err := s.GatewayInfos(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			PrintGateways(inv, all)
			return nil
		}),
	}
}

// imagesShown is how many images of a gateway a table names.
const imagesShown = 3

// PrintGateways prints the gateways with their images and iSCSI sessions. Each session is one path of an initiator.
func PrintGateways(inv *command.Invocation, all []admin.GatewayInfo) {
	t := table.New("gateway", "state", "port", "portals", "paths", "images")
	for i := range all {
		o := &all[i]
		images := strings.Join(o.Images[:min(imagesShown, len(o.Images))], ", ")
		if more := len(o.Images) - imagesShown; more > 0 {
			images += fmt.Sprintf(" and %d more", more)
		}
		t.Add(table.Ref(table.Gateway, o.Name), table.StateOf(o.State()), o.Port, strings.Join(iscsicmd.PortalsOf(&o.Gateway), ", "), len(o.Sessions), images)
	}
	inv.PrintTable(t)
}

func newGatewayInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info GATEWAY", Short: "show a gateway with its images and iSCSI sessions",
		Long: `Shows the state and the iSCSI portals of a gateway, the images that it owns, and
the initiators that are logged in to it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar gateway info n1
  ashlar gateway info n1 -json`,
		Args: command.Args(1, 1),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
			o, err := s.GatewayInfo(ctx, a[0])
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, o)
			}
			inv.Sayf("gateway: %s\nstate: %s\nport: %d\nportals: %s", o.Name, o.State(), o.Port, strings.Join(iscsicmd.PortalsOf(&o.Gateway), ", "))
			for _, i := range o.Images {
				inv.Sayf("image: %s", i)
			}
			if len(o.Sessions) > 0 {
				inv.Sayf("")
				iscsicmd.PrintSessions(inv, o.Sessions)
			}
			return nil
		}),
	}
}

func newGatewayDrainCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "drain GATEWAY", Short: "move clients off a gateway before maintenance",
		Long: `Moves the images and floating addresses of a gateway to other gateways, stops
accepting iSCSI sessions, and asks its initiators to log out. The command
returns when the gateway has no images, floating addresses or iSCSI sessions.
You cannot drain the last gateway in service.

Initiators with multipath switch to another gateway without I/O errors. An
initiator with a single path needs a floating address, or "ashlar target set
--spread".

The gateway stays drained, even after a restart, until you run "ashlar gateway
undrain".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar gateway drain n2\n  ashlar gateway undrain n2",
		Args:    command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			ctx := c.Context()
			return inv.Admin(func(s *admin.Conn) error {
				if err := s.DrainGateway(ctx, a[0], true); err != nil {
					return err
				}
				return AwaitGatewayDrained(ctx, inv, s, a[0])
			})
		},
	}
}

// AwaitGatewayDrained waits until a gateway is drained, and reports it.
func AwaitGatewayDrained(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string) error {
	err := a.WaitGatewayDrained(ctx, name)
	if err == nil {
		inv.Sayf("gateway %s is drained", name)
	}
	return err
}

func newGatewayUndrainCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "undrain GATEWAY", Short: "return a drained gateway to service",
		Long: `Returns a drained gateway to service and reopens its iSCSI portals. Images, and
floating addresses without "--failback never", move to it by preference or for
balance.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar gateway undrain n2\n  ashlar gateway list",
		Args:    command.Args(1, 1),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
			err := s.DrainGateway(ctx, a[0], false)
			if err == nil {
				inv.Sayf("gateway %s is back in service", a[0])
			}
			return err
		}),
	}
}
