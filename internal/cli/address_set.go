package cli

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

// sharing are the flags that say how addresses are shared out.
type sharing struct{ pool, failback string }

func (o *sharing) flags(g *global, c *cobra.Command) {
	c.Flags().StringVar(&o.pool, "pool", "", "address pool: a name for a set of addresses that are balanced across the gateways together")
	c.Flags().StringVar(&o.failback, "failback", "auto", "whether the address may move to a gateway that has recovered: auto or never")
	g.completeFlag(c, "pool", g.completeAddressPools)
	g.completeFlag(c, "failback", cobra.FixedCompletions([]string{"auto", "never"}, cobra.ShellCompDirectiveNoFileComp))
}

func (o *sharing) check() error {
	if !address.PoolRE.MatchString(o.pool) {
		return usagef("invalid --pool %q: use at most 63 letters, digits, dots, hyphens and underscores", o.pool)
	}
	if o.failback != "auto" && o.failback != "never" {
		return usagef("invalid --failback %q: must be auto or never", o.failback)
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

func newAddressSetCmd(g *global) *cobra.Command {
	var o sharing
	c := &cobra.Command{
		Use: "set ADDRESS...", Short: "change the pool or failback policy of floating addresses",
		Long: `Changes the address pool or the failback policy of floating addresses. Settings
that you do not give stay unchanged. Use --pool "" to remove an address from its
pool.

"--failback never" avoids interrupting clients when a gateway recovers.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar address set 192.0.2.100 192.0.2.101 --pool nas\n  ashlar address set 192.0.2.100 --failback never",
		Args:    args(1, -1), ValidArgsFunction: g.completeAddresses,
		RunE: func(c *cobra.Command, a []string) error {
			all, err := parseAddrs(a)
			if err != nil {
				return err
			}
			if !c.Flags().Changed("pool") && !c.Flags().Changed("failback") {
				return usagef("nothing to set; give --pool or --failback")
			}
			if err := o.check(); err != nil {
				return err
			}
			return g.admin(func(s *admin.Conn) error {
				now := make([]admin.Address, len(all))
				for i, addr := range all {
					if err := admin.ChangeAddress(c.Context(), s, addr, func(a *admin.Address) { o.apply(c, a); now[i] = *a }); err != nil {
						return addressHint(err)
					}
				}
				if g.json {
					return printJSON(g.Out, now)
				}
				g.sayf("changed: %s", joinAddrs(all))
				return nil
			})
		},
	}
	o.flags(g, c)
	hideDefaults(c)
	return c
}
