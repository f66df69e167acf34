package cli

import (
	"cmp"
	"context"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

func newBucketProxyCmd(g *global) *cobra.Command {
	return newNoun("proxy", "trust HTTP proxies in front of the S3 gateways",
		"S3 gateways take a client's address and protocol from a trusted proxy's headers.\nThe console takes the address too.",
		"  ashlar bucket proxy set 10.0.0.5\n  ashlar bucket proxy status", g.weakens(newBucketProxySetCmd(g)), newBucketProxyStatusCmd(g))
}

func newBucketProxySetCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "set ADDRESS...", Short: "replace the trusted proxies",
		Long: `Replaces the trusted proxies. Each ADDRESS is an IP address or a network, or
"none". Every proxy must append to X-Forwarded-For and set X-Forwarded-Proto.
Otherwise its clients can forge them.

Removing a proxy needs --force. So does adding one, once the cluster has a
bucket or an S3 key.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar bucket proxy set 10.0.0.5 10.0.1.0/28\n  ashlar bucket proxy set none --force",
		Args:    args(1, -1), ValidArgsFunction: cobra.FixedCompletions([]string{"none"}, cobra.ShellCompDirectiveNoFileComp),
		RunE: func(c *cobra.Command, words []string) error {
			networks, err := parseProxies(words)
			if err != nil {
				return err
			}
			return g.admin(func(a *admin.Conn) error {
				was, err := a.TrustedProxies(c.Context())
				if err != nil {
					return err
				}
				effects, err := weakening.Proxies(c.Context(), a, was, networks)
				if err := cmp.Or(err, g.confirm(effects)); err != nil {
					return err
				}
				if err := a.SetTrustedProxies(c.Context(), networks); err != nil {
					return err
				}
				awaitS3Caches(c.Context())
				return printProxies(c.Context(), g, a)
			})
		},
	}
}

func parseProxies(words []string) (networks []netip.Prefix, _ error) {
	words = strings.Fields(strings.ReplaceAll(strings.Join(words, " "), ",", " "))
	switch {
	case len(words) == 0:
		return nil, usagef("the address is empty: to trust no proxy, run `ashlar bucket proxy set none`")
	case len(words) == 1 && strings.EqualFold(words[0], "none"):
		return nil, nil
	}
	for _, word := range words {
		p, ok := parseAddressOrNetwork(word)
		if !ok {
			return nil, usagef("invalid proxy %q: must be an IP address, or a network such as 10.0.1.0/28", word)
		}
		networks = append(networks, p)
	}
	return networks, admin.CheckTrustedProxies(networks)
}

func newBucketProxyStatusCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the trusted proxies",
		Long:    "Shows the trusted proxies.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar bucket proxy status\n  ashlar bucket proxy status -json",
		Args:    args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error { return printProxies(c.Context(), g, a) })
		},
	}
}

func printProxies(ctx context.Context, g *global, a *admin.Conn) error {
	networks, err := a.TrustedProxies(ctx)
	if err != nil {
		return err
	}
	texts := []string{}
	for _, p := range networks {
		texts = append(texts, p.String())
	}
	if g.json {
		return printJSON(g.Out, map[string][]string{"trusted_proxies": texts})
	}
	g.sayf("trusted proxies: %s", orNone(strings.Join(texts, " ")))
	return nil
}
