package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
)

func newTrustCmd(g *global) *cobra.Command {
	return newNoun("trust", "see who is let in, encrypt data, retire the secret",
		`Nodes and clients speak TLS 1.3, and know each other by certificates of the
masters' authority or, until it is retired, by the cluster's secret. The
contents of files and images are authenticated, and encrypted if you say so.`,
		`  ashlar trust status
  ashlar trust encrypt on`,
		newTrustStatusCmd(g), newTrustEncryptCmd(g), newTrustRetireCmd(g), newTrustAuthorityCmd(g))
}

// showTrust prints the state of trust. It first makes the change, unless that is nil.
func showTrust(ctx context.Context, g *global, change func(*admin.Conn) error) error {
	return g.admin(func(a *admin.Conn) error {
		if change != nil {
			if err := change(a); err != nil {
				return err
			}
		}
		t, err := a.Trust(ctx)
		if err != nil {
			return err
		}
		return printTrust(g, t)
	})
}

func printTrust(g *global, t *admin.Trust) error {
	if g.json {
		return printJSON(g.Out, t)
	}
	g.sayf("authority  SHA-256 %s", t.Authority)
	g.sayf("you are    %s", t.Caller)
	g.sayf("nodes      %d of %d have a certificate", len(t.Nodes)-len(t.Uncertified), len(t.Nodes))
	for _, name := range t.Uncertified {
		g.sayf("           %s has none", name)
	}
	if t.EncryptData {
		g.sayf("data       encrypted")
	} else {
		g.sayf("data       authenticated, not encrypted: `ashlar trust encrypt on`")
	}
	if t.SecretRetired {
		g.sayf("secret     retired: it lets nobody in")
		return nil
	}
	g.sayf("secret     may do everything, by older releases without TLS: `ashlar trust retire-secret`")
	for _, user := range t.BySecret {
		g.sayf("           in use by %s", user)
	}
	return nil
}

func newTrustStatusCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show what protects the cluster",
		Long: "Shows whether data is encrypted, which nodes lack a certificate, and who still\nuses the secret.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust status
  ashlar trust status -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return showTrust(c.Context(), g, nil) },
	}
}

func newTrustEncryptCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "encrypt on|off", Short: "encrypt the contents of files and images on the wire",
		Long: `Switches, at once and under load, whether data between nodes and with clients is
encrypted. It is authenticated either way, and all else is always encrypted.
Programs of a release without TLS do neither, until the secret is retired.

On says that the network is not to be believed. A closed connection then no
longer proves a process dead, so clients wait as long for one that was killed as
for a machine that fell silent: some seconds.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust encrypt on
  ashlar trust encrypt off`,
		Args: args(1, 1), ValidArgs: []string{"on", "off"},
		RunE: func(c *cobra.Command, args []string) error {
			word := strings.ToLower(args[0])
			if !slices.Contains(c.ValidArgs, word) {
				return usagef("%q: want on or off", args[0])
			}
			return showTrust(c.Context(), g, func(a *admin.Conn) error { return a.SetDataEncryption(c.Context(), word == "on") })
		},
	}
}

func newTrustRetireCmd(g *global) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "retire-secret", Short: "let nobody in by the secret any more",
		Long: `From now on only certificates are let in, and only by TLS: copies of the secret
open nothing, and releases without TLS are refused. There is no way back.

It is refused while a node has no certificate or somebody is connected by the
secret. Run it as root on a node, or with a key that administers. Nodes keep
their secret file: what the masters store is sealed under it.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust status
  ashlar trust retire-secret`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return showTrust(c.Context(), g, func(a *admin.Conn) error { return a.RetireSecret(c.Context(), force) })
		},
	}
	c.Flags().BoolVar(&force, "force", false, "shut out those who still need it")
	return c
}

func newTrustAuthorityCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "authority", Short: "print the certificate of the cluster's authority",
		Long: "Prints it as PEM, for clients of other protocols that are to believe the nodes.\nIt is no secret.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust authority > ashlar-ca.pem
  ashlar trust authority | openssl x509 -noout -text`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				t, err := a.Trust(c.Context())
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, map[string]string{"certificate": string(t.Certificate)})
				}
				_, err = g.Out.Write(t.Certificate)
				return err
			})
		},
	}
}
