package gatewaycmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

func newAddressImportCmd(inv *command.Invocation) *cobra.Command {
	dir := filepath.Dir(config.DefaultServeFile)
	c := &cobra.Command{
		Use: "import FILE", Short: "import floating addresses from CTDB or keepalived",
		Long: `Reads CTDB's public_addresses file or a keepalived.conf, and adds the floating
addresses that do not exist yet. Use - as FILE to read standard input.

The scripts that keepalived runs through track_script, notify and notify_*
become health checks and hooks under the --programs directory. Existing programs
are not overwritten. Copy the new programs to every gateway. A health check
keeps its interval, timeout, fall and rise, and nopreempt turns off failback.
Global settings, VRRP settings and address options such as label are ignored.
Lines that begin with "left:" list other skipped settings and scripts.

No gateway takes an address while CTDB or keepalived still holds it. Stop that
service on all machines, or remove the address from its configuration.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar address import /etc/ctdb/public_addresses
  systemctl disable --now keepalived && ashlar address import /etc/keepalived/keepalived.conf`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			text, err := command.ReadText(inv, a[0])
			if err != nil {
				return err
			}
			in, err := address.Import(text)
			if err != nil {
				return exit.Error{Code: exit.Usage, Err: fmt.Errorf("%s: %w", a[0], err)}
			}
			return inv.Admin(func(s *admin.Conn) error {
				for _, p := range in.Programs {
					if err := inv.WriteProgram(dir, p); err != nil {
						return err
					}
				}
				return runAddressImport(c.Context(), inv, s, in)
			})
		},
	}
	c.Flags().StringVar(&dir, "programs", dir, "gateway configuration directory, in which checks.d and address.d are created")
	return c
}

func runAddressImport(ctx context.Context, inv *command.Invocation, s *admin.Conn, in *address.Imported) error {
	for _, l := range in.Left {
		fmt.Fprintln(inv.Err, "left:", ashlar.Printable(l))
	}
	for _, n := range in.Notes {
		fmt.Fprintln(inv.Err, "kept:", ashlar.Printable(n))
	}
	added := []admin.Address{}
	for _, a := range in.Addresses {
		err := s.AddAddress(ctx, a)
		if errors.Is(err, ashlar.Exist) {
			inv.Sayf("%s already exists", a.Net)
			continue
		}
		if err != nil {
			return err
		}
		added = append(added, a)
		inv.Sayf("added %s on %s", a.Net, a.Interface)
	}
	inv.WarnOfNoGateway(ctx, s, "the imported configuration")
	if inv.JSON {
		return command.PrintJSON(inv.Out, added)
	}
	inv.Sayf("run `ashlar address list` to see which gateways hold the addresses")
	return nil
}
