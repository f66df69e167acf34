package gatewaycmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// sharing are the flags that say how addresses are shared out.
type sharing struct{ pool, failback string }

func (o *sharing) flags(inv *command.Invocation, c *cobra.Command) {
	c.Flags().StringVar(&o.pool, "pool", "", "address pool: a name for a set of addresses that are balanced across the gateways together")
	c.Flags().StringVar(&o.failback, "failback", "auto", "whether the address may move to a gateway that has recovered: auto or never")
	inv.CompleteFlag(c, "pool", CompleteAddressPools(inv))
	inv.CompleteFlag(c, "failback", cobra.FixedCompletions([]string{"auto", "never"}, cobra.ShellCompDirectiveNoFileComp))
}

func (o *sharing) check() error {
	if !address.PoolRE.MatchString(o.pool) {
		return cmderr.Usagef("invalid --pool %q: use at most 63 letters, digits, dots, hyphens and underscores", o.pool)
	}
	if o.failback != "auto" && o.failback != "never" {
		return cmderr.Usagef("invalid --failback %q: must be auto or never", o.failback)
	}
	return nil
}

// apply changes what was given.
func (o *sharing) apply(c *cobra.Command, a *admin.Address) {
	if c.Flags().Changed("pool") {
		a.Pool = o.pool
	}
	if c.Flags().Changed("failback") {
		a.NoFailback = o.failback == "never"
	}
}

func newAddressSetCmd(inv *command.Invocation) *cobra.Command {
	var o sharing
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
			all, err := parseAddrs(a)
			if err != nil {
				return err
			}
			if !c.Flags().Changed("pool") && !c.Flags().Changed("failback") {
				return cmderr.Usagef("nothing to set; give --pool or --failback")
			}
			if err := o.check(); err != nil {
				return err
			}
			return inv.Admin(func(s *admin.Conn) error {
				now := make([]admin.Address, len(all))
				for i, addr := range all {
					if err := admin.ChangeAddress(c.Context(), s, addr, func(a *admin.Address) { o.apply(c, a); now[i] = *a }); err != nil {
						return AddressHint(err)
					}
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, now)
				}
				inv.Sayf("changed: %s", joinAddrs(all))
				return nil
			})
		},
	}
	o.flags(inv, c)
	command.HideDefaults(c)
	return c
}
