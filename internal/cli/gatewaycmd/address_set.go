package gatewaycmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

func newAddressSetCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set ADDRESS...", Short: "change the pool or failback policy of floating addresses",
		Long: `Changes the address pool or the failback policy of floating addresses. Settings
that you do not give stay unchanged. Use --pool "" to remove an address from its
pool.

"--failback never" avoids interrupting clients when a gateway recovers.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar address set 192.0.2.100 192.0.2.101 --pool nas\n  ashlar address set 192.0.2.100 --failback never",
		Args:    command.Args(1, -1), ValidArgsFunction: CompleteAddresses(inv),
		RunE: func(c *cobra.Command, a []string) error {
			all, err := schema.ParseAddrs(a)
			if err != nil {
				return err
			}
			if len(given) == 0 {
				return command.NothingToSet(c)
			}
			return inv.Admin(func(s *admin.Conn) error {
				now := make([]admin.Address, len(all))
				for i, addr := range all {
					if err := admin.ChangeAddress(c.Context(), s, addr, func(a *admin.Address) { now[i] = *schema.Addresses.Apply(a, given) }); err != nil {
						return AddressHint(err)
					}
				}
				return inv.PrintResult(now, "changed: %s", joinAddrs(all))
			})
		},
	}
	inv.AddSetFlags(c, given, schema.Addresses.Fields)
	inv.CompleteFlag(c, "pool", CompleteAddressPools(inv))
	return c
}
