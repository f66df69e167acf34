package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/state"
)

// drainLook is the pause between the checks whether a gateway has taken an address.
const drainLook = 100 * time.Millisecond

func newGatewayCmd(g *global) *cobra.Command {
	return newNoun("gateway", "manage gateways, the nodes that serve iSCSI, NFS, SMB and S3",
		`Manages gateways, the nodes that serve iSCSI, NFS, SMB and S3.

Every gateway serves every iSCSI target. Each image is owned by one gateway at a
time, and the other gateways forward writes to that owner. If the owner fails,
the other gateways take over its images.`,
		`  ashlar gateway list
  ashlar gateway drain n2`,
		newGatewayListCmd(g), newGatewayInfoCmd(g), newGatewayDrainCmd(g), newGatewayUndrainCmd(g))
}

func newGatewayListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the gateways with their images and iSCSI sessions",
		Long: `Lists every gateway, even a stopped one, with its state, its iSCSI portals and
up to three of its images. PORT is the number of the gateway's SCSI target port
group, not a TCP port. PATHS is the number of iSCSI sessions on the gateway.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar gateway list
  ashlar gateway list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(s *admin.Conn) error {
				all, err := s.GatewayInfos(c.Context())
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, all)
				}
				printGateways(g, all)
				return nil
			})
		},
	}
}

// portalsOf returns all portals of a gateway. A portal that listens on all addresses has the node's address.
func portalsOf(g *admin.Gateway) []string { return slices.Concat(g.Portals, g.NodePortals) }

// imagesShown is how many images of a gateway a table names.
const imagesShown = 3

// printGateways prints which gateway has what: its images, and its sessions, each of
// which is a path of an initiator.
func printGateways(g *global, all []admin.GatewayInfo) {
	t := table.New("gateway", "state", "port", "portals", "paths", "images")
	for i := range all {
		o := &all[i]
		images := strings.Join(o.Images[:min(imagesShown, len(o.Images))], ", ")
		if more := len(o.Images) - imagesShown; more > 0 {
			images += fmt.Sprintf(" and %d more", more)
		}
		t.Add(table.Ref(table.Gateway, o.Name), table.StateOf(o.State()), o.Port, strings.Join(portalsOf(&o.Gateway), ", "), len(o.Sessions), images)
	}
	g.printTable(t)
}

func newGatewayInfoCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "info GATEWAY", Short: "show a gateway with its images and iSCSI sessions",
		Long: `Shows the state and the iSCSI portals of a gateway, the images that it owns, and
the initiators that are logged in to it.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar gateway info n1
  ashlar gateway info n1 -json`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				o, err := s.GatewayInfo(c.Context(), a[0])
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, o)
				}
				g.sayf("gateway: %s\nstate: %s\nport: %d\nportals: %s", o.Name, o.State(), o.Port, strings.Join(portalsOf(&o.Gateway), ", "))
				for _, i := range o.Images {
					g.sayf("image: %s", i)
				}
				if len(o.Sessions) > 0 {
					g.sayf("")
					printSessions(g, o.Sessions)
				}
				return nil
			})
		},
	}
}

func newGatewayDrainCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar gateway drain n2\n  ashlar gateway undrain n2",
		Args:    args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			ctx := c.Context()
			return g.admin(func(s *admin.Conn) error {
				if err := s.DrainGateway(ctx, a[0], true); err != nil {
					return err
				}
				return awaitGatewayDrained(ctx, g, s, a[0])
			})
		},
	}
}

func awaitGatewayDrained(ctx context.Context, g *global, a *admin.Conn, name string) error {
	err := a.WaitGatewayDrained(ctx, name)
	if err == nil {
		g.sayf("gateway %s is drained", name)
	}
	return err
}

func newGatewayUndrainCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "undrain GATEWAY", Short: "return a drained gateway to service",
		Long: `Returns a drained gateway to service and reopens its iSCSI portals. Images, and
floating addresses without "--failback never", move to it by preference or for
balance.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar gateway undrain n2\n  ashlar gateway list",
		Args:    args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				err := s.DrainGateway(c.Context(), a[0], false)
				if err == nil {
					g.sayf("gateway %s is back in service", a[0])
				}
				return err
			})
		},
	}
}

func newImageOwnCmd(g *global) *cobra.Command {
	auto := false
	c := &cobra.Command{
		Use: "own IMAGE [GATEWAY]", Short: "choose the gateway that owns an image",
		Long: `Makes GATEWAY the preferred owner of an image, or of a file (VOLUME:/path) that
an iSCSI target serves. The path through the owner is the shortest, because
other gateways forward writes to it. While a target serves the image, GATEWAY
owns it whenever possible. Initiators see no I/O errors during the move.

With --auto, the gateways distribute images automatically, and move a busy image
to a gateway that receives 90% of its commands.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar image own disk1 n2\n  ashlar image own disk1 --auto",
		Args:    args(1, 2), ValidArgsFunction: g.completeImages,
		RunE: func(c *cobra.Command, a []string) error {
			if auto == (len(a) == 2) {
				return usagef("give either the name of a gateway or --auto, but not both")
			}
			to := ""
			if len(a) == 2 {
				to = a[1]
			}
			return g.images(c.Context(), func(s *client.Client) error { return runImageOwn(c.Context(), g, s, admin.FullSource(a[0]), to) })
		},
	}
	c.Flags().BoolVar(&auto, "auto", false, "remove the preferred gateway and choose the owner automatically")
	return c
}

// ownerPollEvery is the pause between the checks whether a gateway has taken an image.
const ownerPollEvery = 100 * time.Millisecond

func runImageOwn(ctx context.Context, g *global, s *client.Client, source, to string) error {
	if err := s.SetImageOwner(ctx, source, to); err != nil {
		return err
	}
	if to == "" {
		g.sayf("the gateways now choose the owner of %s automatically", source)
		return nil
	}
	info, err := s.SourceInfo(ctx, source)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		all, _, err := state.ImageOwners(ctx, s)
		if err != nil {
			return err
		}
		if o := all[info.UUID]; o.Gateway == to && o.Life != 0 {
			g.sayf("%s is owned by gateway %s", source, to)
			return nil
		}
		select {
		case <-time.After(ownerPollEvery):
		case <-ctx.Done():
			return hintf(failf(ashlar.Timeout, "timed out: gateway %s has not taken over %s yet", to, source),
				"the gateway takes over the image when the gateway is reachable and a target serves the image; check `ashlar gateway list`")
		}
	}
}
