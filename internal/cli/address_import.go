package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

func newAddressImportCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar address import /etc/ctdb/public_addresses
  systemctl disable --now keepalived && ashlar address import /etc/keepalived/keepalived.conf`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			text, err := readText(g, a[0])
			if err != nil {
				return err
			}
			in, err := address.Import(text)
			if err != nil {
				return exitError{exitUsage, fmt.Errorf("%s: %w", a[0], err)}
			}
			return g.admin(func(s *admin.Conn) error {
				for _, p := range in.Programs {
					if err := g.writeProgram(dir, p); err != nil {
						return err
					}
				}
				return runAddressImport(c.Context(), g, s, in)
			})
		},
	}
	c.Flags().StringVar(&dir, "programs", dir, "gateway configuration directory, in which checks.d and address.d are created")
	return c
}

// readText reads a file to import, or standard input: of one that is too large, enough to tell that.
func readText(g *global, file string) (string, error) {
	in := g.In
	if file != "-" {
		f, err := g.open(file)
		if err != nil {
			return "", err
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, address.ImportMax+1))
	return string(b), err
}

func runAddressImport(ctx context.Context, g *global, s *admin.Conn, in *address.Imported) error {
	for _, l := range in.Left {
		fmt.Fprintln(g.Err, "left:", ashlar.Printable(l))
	}
	for _, n := range in.Notes {
		fmt.Fprintln(g.Err, "kept:", ashlar.Printable(n))
	}
	added := []admin.Address{}
	for _, a := range in.Addresses {
		err := s.AddAddress(ctx, a)
		if errors.Is(err, ashlar.Exist) {
			g.sayf("%s already exists", a.Net)
			continue
		}
		if err != nil {
			return err
		}
		added = append(added, a)
		g.sayf("added %s on %s", a.Net, a.Interface)
	}
	g.warnOfNoGateway(ctx, s, "the imported configuration")
	if g.json {
		return printJSON(g.Out, added)
	}
	g.sayf("run `ashlar address list` to see which gateways hold the addresses")
	return nil
}
