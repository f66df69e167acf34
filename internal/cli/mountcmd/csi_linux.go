package mountcmd

import (
	"context"
	"log/slog"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/versioncmd"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/csi"
)

// NewCSI returns `ashlar csi`.
func NewCSI(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("csi", "run the storage driver for Kubernetes",
		`Runs the Container Storage Interface (CSI) driver. It offers block volumes over
iSCSI and shared volumes over NFS. The Helm chart starts these commands for you.`,
		"  ashlar csi controller --portal 10.0.0.100\n  ashlar csi node --node-name worker1",
		newCSIControllerCmd(inv), newCSINodeCmd(inv))
}

// csiOptions holds the flags that both services have.
type csiOptions struct{ endpoint, name string }

func (o *csiOptions) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.endpoint, "endpoint", "unix:///csi/csi.sock", "listen on this Unix socket")
	c.Flags().StringVar(&o.name, "driver-name", csi.DriverName, "the name by which storage classes refer to the driver")
}

func (o *csiOptions) check() error {
	if !strings.HasPrefix(o.endpoint, "unix:///") {
		return cmderr.Usagef("invalid --endpoint %q: expected unix:///PATH", o.endpoint)
	}
	if !regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`).MatchString(o.name) {
		return cmderr.Usagef("invalid --driver-name %q: expected a lowercase domain name of at most 63 characters", o.name)
	}
	return nil
}

func (o *csiOptions) serve(ctx context.Context, inv *command.Invocation, s *csi.Server) error {
	l, err := nbd.Listen(ctx, strings.TrimPrefix(o.endpoint, "unix://")) // it replaces a stale socket, and admits only this user
	if err != nil {
		return err
	}
	s.Name, s.Version, s.Logger = o.name, versioncmd.Current().Version, slog.New(slog.NewTextHandler(inv.Err, nil))
	if inv.JSON {
		s.Logger = slog.New(slog.NewJSONHandler(inv.Err, nil))
	}
	s.Logger.Info("the CSI driver is ready", "name", s.Name, "version", s.Version, "endpoint", o.endpoint)
	return s.Serve(ctx, l)
}

func newCSIControllerCmd(inv *command.Invocation) *cobra.Command {
	var o csiOptions
	var portals, servers, clients []string
	c := &cobra.Command{
		Use: "controller", Short: "create, attach and delete Kubernetes volumes",
		Long: `Runs the CSI controller service until you interrupt the command. It needs a key
with the right to provision in the pools and volumes of your storage classes.

Give floating addresses to --portal and --nfs-server. If you give several, the
controller spreads the volumes over them. A change applies to new attachments.

Shared volumes need no export. Each node gets a secret path for each volume that
is attached to it, and can use it from the addresses in --nfs-client. Without
that flag, the rules of an export that contains the volume apply to the path.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar csi controller --nfs-server 10.0.0.100 --nfs-client 10.0.1.0/24
  ashlar csi controller --cluster k8s.toml --portal 10.0.0.100,10.0.0.101`,
		Args: command.Args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			return runCSIController(c.Context(), inv, o, portals, servers, clients)
		},
	}
	o.addFlags(c)
	c.Flags().StringSliceVar(&portals, "portal", nil, "iSCSI portals for block volumes, as IP[:PORT]")
	c.Flags().StringSliceVar(&servers, "nfs-server", nil, "NFS servers for shared volumes, as HOST[:PORT]")
	c.Flags().StringSliceVar(&clients, "nfs-client", nil, "the nodes' addresses or networks, from which they mount shared volumes")
	return c
}

func runCSIController(ctx context.Context, inv *command.Invocation, o csiOptions, portals, servers, clients []string) (err error) {
	if err := o.check(); err != nil {
		return err
	}
	if len(portals)+len(servers) == 0 {
		return cmderr.Usagef("give --portal for block volumes, --nfs-server for shared volumes, or both")
	}
	for i := range portals {
		if portals[i], err = admin.ParsePortal(portals[i]); err != nil {
			return cmderr.Usagef("invalid --portal: %v", err)
		}
	}
	for i := range servers {
		if servers[i], err = csi.ParseNFSServer(servers[i]); err != nil {
			return cmderr.Usagef("invalid --nfs-server: %v", err)
		}
	}
	for i := range clients {
		if clients[i], err = admin.ParseAddressRule(clients[i]); err != nil {
			return cmderr.Usagef("invalid --nfs-client: %v", err)
		}
	}
	return inv.Session(ctx, func(c *client.Client) error {
		return o.serve(ctx, inv, &csi.Server{Controller: csi.NewController(c, portals, servers, clients)})
	})
}

func newCSINodeCmd(inv *command.Invocation) *cobra.Command {
	var o csiOptions
	var name, iscsiadm string
	c := &cobra.Command{
		Use: "node", Short: "mount Kubernetes volumes on this machine",
		Long: `Runs the CSI node service until you interrupt the command. It needs root, but no
key. Block volumes need a running iscsid, and shared volumes need mount.nfs.
The kernel does all I/O, so you can restart the service while pods run.

` + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Example: `  ashlar csi node --node-name worker1
  ashlar csi node --node-name worker1 --iscsiadm /usr/local/sbin/iscsiadm`,
		Args: command.Args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			if name == "" {
				return cmderr.Usagef("give this machine's name in Kubernetes with --node-name")
			}
			return o.serve(c.Context(), inv, &csi.Server{Node: csi.NewNode(name, strings.Fields(iscsiadm))})
		},
	}
	o.addFlags(c)
	c.Flags().StringVar(&name, "node-name", "", "the unique name of this Kubernetes node (required)")
	c.Flags().StringVar(&iscsiadm, "iscsiadm", "iscsiadm", "the command that runs the host's iscsiadm, with arguments separated by spaces")
	return c
}
