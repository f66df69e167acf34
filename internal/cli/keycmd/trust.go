package keycmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewTrust returns `ashlar trust`.
func NewTrust(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("trust", "manage authentication and encryption in transit",
		`Manages how nodes and clients authenticate each other, and whether data is
encrypted in transit.

Cluster connections use TLS 1.3. Both sides authenticate with a certificate from
the cluster's certificate authority (CA), which the masters run. A new cluster
accepts the cluster secret only until its nodes have certificates.`,
		`  ashlar trust status
  ashlar trust rotate`,
		newTrustStatusCmd(inv), newTrustEncryptCmd(inv), newTrustRetireCmd(inv), newTrustAuthorityCmd(inv),
		newTrustRotateCmd(inv), newTrustSecretCmd(inv))
}

// showTrust prints the state of trust. It first makes the change, unless that is nil.
func showTrust(ctx context.Context, inv *command.Invocation, change func(*admin.Conn) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		if change != nil {
			if err := change(a); err != nil {
				return err
			}
		}
		t, err := a.Trust(ctx)
		if err != nil {
			return err
		}
		return printTrust(inv, t)
	})
}

func printTrust(inv *command.Invocation, t *admin.Trust) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, t)
	}
	inv.Sayf("authority  SHA-256 %s", t.Authority)
	if t.Rotating {
		inv.Sayf("rotation   unfinished: the old and the new CA are valid; run `ashlar trust rotate`")
	}
	for _, p := range t.Pending {
		inv.Sayf("           waiting for %s: %s", p.Key, p.Problem)
	}
	inv.Sayf("you are    %s", t.Caller)
	inv.Sayf("nodes      %d of %d have a certificate", len(t.Nodes)-len(t.Uncertified), len(t.Nodes))
	for _, name := range t.Uncertified {
		inv.Sayf("           %s has no certificate", name)
	}
	if t.EncryptData {
		inv.Sayf("data       encrypted")
	} else {
		inv.Sayf("data       authenticated, not encrypted; to encrypt it, run `ashlar trust encrypt on`")
	}
	if t.SecretRetired {
		inv.Sayf("secret     retired: it no longer grants access")
		return nil
	}
	inv.Sayf("secret     grants full access; to disable it, run `ashlar trust retire-secret`")
	for _, user := range t.BySecret {
		inv.Sayf("           in use by %s", user)
	}
	return nil
}

func newTrustStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the state of authentication and encryption",
		Long: `Shows whether data is encrypted in transit, which nodes have no certificate, and
which nodes and clients still authenticate with the cluster secret.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trust status
  ashlar trust status -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return showTrust(c.Context(), inv, nil) },
	}
}

func newTrustEncryptCmd(inv *command.Invocation) *cobra.Command {
	return inv.WithForceFlag(&cobra.Command{
		Use: "encrypt on|off", Short: "turn encryption of file and image data in transit on or off",
		Long: `Turns encryption in transit on or off for the contents of files and images,
between nodes and with Ashlar's own clients. It is on by default. Gateway
protocols, such as NFS, are not affected. The change applies immediately, even
while the cluster is in use.

Turning it off needs --force, because anyone on the network can then read the
data. The data stays protected against tampering, and other cluster traffic
stays encrypted.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trust encrypt on
  ashlar trust encrypt off --force`,
		Args: command.Args(1, 1), ValidArgs: []string{"on", "off"},
		RunE: func(c *cobra.Command, args []string) error {
			word := strings.ToLower(args[0])
			if !slices.Contains(c.ValidArgs, word) {
				return cmderr.Usagef("invalid argument %q: must be on or off", args[0])
			}
			return showTrust(c.Context(), inv, func(a *admin.Conn) error {
				t, err := a.Trust(c.Context())
				if err == nil {
					err = inv.Confirm(weakening.DataEncryption(t.EncryptData, word == "on"))
				}
				if err != nil {
					return err
				}
				return a.SetDataEncryption(c.Context(), word == "on")
			})
		},
	})
}

func newTrustRetireCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "retire-secret", Short: "permanently disable authentication with the cluster secret",
		Long: `Disables authentication with the cluster secret. Afterwards, nodes and clients
must use a certificate, and copies of the secret no longer grant access. You
cannot undo this. A new cluster does it automatically, unless you installed it
with --keep-secret. "ashlar trust status" tells you whether the secret is retired.

The command fails if a node has no certificate, or if a client is still
connected with the secret. "ashlar trust status" lists them. Run the command as
root on a node, or with an administrator key.

Keep the secret file on the nodes. They still need it for stored credentials.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trust status
  ashlar trust retire-secret`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return showTrust(c.Context(), inv, func(a *admin.Conn) error { return a.RetireSecret(c.Context(), force) })
		},
	}
	c.Flags().BoolVar(&force, "force", false, "retire the secret even if that locks out nodes or clients, unless the masters would lose quorum")
	return c
}

func newTrustAuthorityCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "authority", Short: "print the cluster's CA certificate",
		Long: `Prints the certificate of the cluster's certificate authority (CA) in PEM
format. Install it on clients that must verify the nodes' certificates, such as
browsers and clients of NFS over TLS. The certificate is not secret.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trust authority > ashlar-ca.pem
  ashlar trust authority | openssl x509 -noout -text`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			t, err := a.Trust(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, map[string]string{"certificate": string(t.Certificate)})
			}
			_, err = inv.Out.Write(t.Certificate)
			return err
		}),
	}
}
