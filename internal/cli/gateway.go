package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/state"
)

// drainLook is the pause between the checks whether a gateway has taken an image or an address.
const drainLook = 100 * time.Millisecond

func newGatewayCmd(g *global) *cobra.Command {
	return newNoun("gateway", "look after gateways: nodes that serve targets",
		`Every gateway serves every target. Each image is in the hands of one of them; the
others pass commands on to it, and take its images when it is lost.`,
		`  ashlar gateway list
  ashlar gateway drain n2`,
		newGatewayListCmd(g), newGatewayInfoCmd(g), newGatewayDrainCmd(g), newGatewayUndrainCmd(g))
}

func newGatewayListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the gateways, with their images and initiators",
		Long: `Lists all gateways that there have been. PORT is the number of its target port group,
PATHS how many iSCSI sessions it has.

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
		t.Add(table.Ref(table.Gateway, o.Name), table.StateOf(o.State()), o.Port, strings.Join(o.Portals, ", "), len(o.Sessions), images)
	}
	g.printTable(t)
}

func newGatewayInfoCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "info GATEWAY", Short: "show one gateway: which images it has, who is logged in",
		Long: "Shows a gateway.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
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
				g.sayf("gateway: %s\nstate: %s\nport: %d\nportals: %s", o.Name, o.State(), o.Port, strings.Join(o.Portals, ", "))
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
		Use: "drain GATEWAY", Short: "have a gateway serve nobody, before its node is stopped",
		Long: `Gives the images and floating addresses of a gateway to others, closes its portals and asks
initiators to log out, which multipath follows to another gateway without an error. Who has one path
only is sent on if the target is set to --spread. Returns when nobody is left. It stays
drained, also when it is started again, until undrain.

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
		Use: "undrain GATEWAY", Short: "have a gateway serve again",
		Long:    "Opens the portals of a gateway again. Images and addresses come back to it by themselves.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar gateway undrain n2\n  ashlar gateway list",
		Args:    args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				err := s.DrainGateway(c.Context(), a[0], false)
				if err == nil {
					g.sayf("gateway %s serves again", a[0])
				}
				return err
			})
		},
	}
}

func newImageOwnCmd(g *global) *cobra.Command {
	auto := false
	c := &cobra.Command{
		Use: "own IMAGE [GATEWAY]", Short: "choose the gateway that has an image",
		Long: `Has an image, or a file VOLUME:/path that a target shows, be in the hands of one
gateway whenever that can: the path through it is the shortest. Initiators go on
without an error. With --auto the gateways share images out among themselves again,
and an image follows its use.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar image own disk1 n2\n  ashlar image own disk1 --auto",
		Args:    args(1, 2), ValidArgsFunction: g.completeImages,
		RunE: func(c *cobra.Command, a []string) error {
			if auto == (len(a) == 2) {
				return usagef("name a gateway, or give --auto")
			}
			to := ""
			if len(a) == 2 {
				to = a[1]
			}
			return g.images(c.Context(), func(s *client.Client) error { return runImageOwn(c.Context(), g, s, admin.FullSource(a[0]), to) })
		},
	}
	c.Flags().BoolVar(&auto, "auto", false, "leave it to the gateways")
	return c
}

func runImageOwn(ctx context.Context, g *global, s *client.Client, source, to string) error {
	if err := s.SetImageOwner(ctx, source, to); err != nil {
		return err
	}
	if to == "" {
		g.sayf("the gateways choose who has %s", source)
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
			g.sayf("%s is at %s", source, to)
			return nil
		}
		select {
		case <-time.After(drainLook):
		case <-ctx.Done():
			return hintf(ashlar.E("own image", ashlar.Timeout, source, errors.New(to+" has not taken it yet")),
				"it will when it answers and a target shows the image: see `ashlar gateway list`")
		}
	}
}
