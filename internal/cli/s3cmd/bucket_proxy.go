package s3cmd

import (
	"cmp"
	"context"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newBucketProxyCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("proxy", "trust HTTP proxies in front of the S3 gateways",
		"S3 gateways take a client's address and protocol from a trusted proxy's headers.\nThe console takes the address too.",
		"  ashlar bucket proxy set 10.0.0.5\n  ashlar bucket proxy status", inv.WithForceFlag(newBucketProxySetCmd(inv)), newBucketProxyStatusCmd(inv))
}

func newBucketProxySetCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "set ADDRESS...", Short: "replace the trusted proxies",
		Long: `Replaces the trusted proxies. Each ADDRESS is an IP address or a network, or
"none". Every proxy must append to X-Forwarded-For and set X-Forwarded-Proto.
Otherwise its clients can forge them.

Removing a proxy needs --force. So does adding one, once the cluster has a
bucket or an S3 key.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar bucket proxy set 10.0.0.5 10.0.1.0/28\n  ashlar bucket proxy set none --force",
		Args:    command.Args(1, -1), ValidArgsFunction: cobra.FixedCompletions([]string{"none"}, cobra.ShellCompDirectiveNoFileComp),
		RunE: func(c *cobra.Command, words []string) error {
			networks, err := parseProxies(words)
			if err != nil {
				return err
			}
			return inv.Admin(func(a *admin.Conn) error {
				was, err := a.TrustedProxies(c.Context())
				if err != nil {
					return err
				}
				effects, err := weakening.Proxies(c.Context(), a, was, networks)
				if err := cmp.Or(err, inv.Confirm(effects)); err != nil {
					return err
				}
				if err := a.SetTrustedProxies(c.Context(), networks); err != nil {
					return err
				}
				AwaitCaches(c.Context())
				return printProxies(c.Context(), inv, a)
			})
		},
	}
}

func parseProxies(words []string) (networks []netip.Prefix, _ error) {
	words = strings.Fields(strings.ReplaceAll(strings.Join(words, " "), ",", " "))
	switch {
	case len(words) == 0:
		return nil, cmderr.Usagef("the address is empty: to trust no proxy, run `ashlar bucket proxy set none`")
	case len(words) == 1 && strings.EqualFold(words[0], "none"):
		return nil, nil
	}
	for _, word := range words {
		p, ok := field.ParseNetwork(word)
		if !ok {
			return nil, cmderr.Usagef("invalid proxy %q: must be an IP address, or a network such as 10.0.1.0/28", word)
		}
		networks = append(networks, p)
	}
	return networks, admin.CheckTrustedProxies(networks)
}

func newBucketProxyStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the trusted proxies",
		Long:    "Shows the trusted proxies.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar bucket proxy status\n  ashlar bucket proxy status -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			return printProxies(ctx, inv, a)
		}),
	}
}

func printProxies(ctx context.Context, inv *command.Invocation, a *admin.Conn) error {
	networks, err := a.TrustedProxies(ctx)
	if err != nil {
		return err
	}
	texts := []string{}
	for _, p := range networks {
		texts = append(texts, p.String())
	}
	return inv.PrintResult(map[string][]string{"trusted_proxies": texts}, "trusted proxies: %s", command.OrNone(strings.Join(texts, " ")))
}
