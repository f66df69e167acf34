package keycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
)

func newTrustRotateCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "rotate", Short: "replace the certificate authority and the cluster secret",
		Long: `Replaces the certificate authority (CA), the key that signs access grants, and
the cluster secret, which encrypts the stored passwords. Afterwards, the old
secret and copies of a node's disks give no access to the cluster port. Use it
when a master's disk was stolen or an administrator has left. First revoke the
nodes and keys that must lose their access.

Nodes and running clients get new certificates without an interruption, and
clients update their key files. The command lists the nodes and keys that are
absent, and the clients that cannot renew their certificates. The old CA stays
valid until they have new certificates. With --force, the rotation finishes
without them, and the command lists those that have lost their access.

If the cluster still accepts its secret, the command lists the users of the
secret and changes nothing. Give them keys, and run "ashlar trust retire-secret".
With --force, they lose their access too.

The command also lists the other credentials that an administrator could have
read or created, and how to replace each.

The masters continue a rotation if you interrupt the command, or if a node
fails. While a rotation is unfinished, the command continues it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trust rotate
  ashlar trust rotate --force`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			return runTrustRotate(ctx, inv, a, force)
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "cut off the nodes and clients that have not renewed their certificates")
	return c
}

func runTrustRotate(ctx context.Context, inv *command.Invocation, a *admin.Conn, force bool) error {
	var r *admin.Rotation
	err := command.WithSteps(inv, func(p admin.StepProgress) (err error) {
		r, err = a.RotateTrust(ctx, admin.RotateOptions{Force: force, Progress: p})
		return err
	})
	if r == nil {
		return err
	}
	if !r.Started && !inv.JSON {
		inv.Sayf("rotation   not started")
		printPending(inv, r)
		return err
	}
	exposed, listErr := a.ExposedCredentials(ctx)
	if inv.JSON {
		return cmp.Or(command.PrintJSON(inv.Out, struct {
			*admin.Rotation
			Exposed []admin.ExposedCredentials `json:"other_credentials"`
		}{r, exposed}), err, listErr)
	}
	printRotation(inv, r)
	if len(exposed) > 0 {
		inv.Sayf("\nAn administrator could also have read or created these credentials:")
	}
	for _, e := range exposed {
		inv.Sayf("  %s: %s\n    %s", e.Kind, ashlar.Printable(someNames(e.Names)), e.Replace)
	}
	return cmp.Or(err, listErr)
}

func printRotation(inv *command.Invocation, r *admin.Rotation) {
	state := "unfinished"
	if r.Finished {
		state = "finished"
	}
	inv.Sayf("rotation   %s\nauthority  SHA-256 %s", state, r.Authority)
	printPending(inv, r)
	if len(r.StaleSecretFiles) > 0 {
		inv.Sayf("\nThese nodes work, but their secret files lack the new secret:")
	}
	for _, node := range r.StaleSecretFiles {
		inv.Sayf("  %s", ashlar.Printable(node))
	}
	inv.Sayf(`
Next:
  Keep the output of ` + "`ashlar trust secret`" + ` outside the cluster. You need it to restore a new metadata backup.
  Give the output of ` + "`ashlar trust authority`" + ` to HTTPS clients and NFS clients with TLS, and remove the old CA there.
  Run your site backups again. A restore of an older one needs new client keys.`)
}

// printPending lists the nodes and clients that were cut off, and then the others with their next steps.
func printPending(inv *command.Invocation, r *admin.Rotation) {
	list := func(heading string, cutOff bool) {
		for _, p := range r.Pending {
			if p.CutOff != cutOff {
				continue
			}
			who := p.Key
			if p.Process != "" {
				who += " (" + ashlar.Printable(p.Process) + ")"
			}
			if heading != "" {
				inv.Sayf("\n%s", heading)
				heading = ""
			}
			if inv.Sayf("  %s: %s", who, p.Problem); !cutOff {
				inv.Sayf("    %s", p.Next)
			}
		}
	}
	list("Cut off. A node needs `ashlar node join`, and a client needs a new key:", true)
	if r.Finished {
		list("These keep a valid key, but can fail when they restart or reconnect:", false)
	} else {
		list("Waiting for:", false)
	}
}

// namesShown is how many names of one kind of credential the text shows. The JSON output has all.
const namesShown = 20

func someNames(names []string) string {
	if len(names) <= namesShown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:namesShown], ", "), len(names)-namesShown)
}

func newTrustSecretCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "secret", Short: "print the cluster secret, to keep it for a restore",
		Long: `Prints the contents of an up-to-date secret file. It has the current cluster
secret, and all secrets that "ashlar trust rotate" has replaced. Keep it outside
the cluster, where only administrators can read it. You need it to restore the
metadata on reinstalled machines.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trust secret | ssh safe 'umask 077; cat > secret'
  ashlar trust secret -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			if _, err := a.Trust(ctx); err != nil { // a removed node must not print an outdated secret
				return err
			}
			secret, err := a.Secret(ctx)
			switch {
			case err != nil:
				return err
			case len(secret) == 0:
				return ashlar.E("get the cluster secret", ashlar.Permission, "", errors.New("only an administrator may read it"))
			case inv.JSON:
				return command.PrintJSON(inv.Out, map[string]string{"secret": string(secret)})
			}
			_, err = fmt.Fprintf(inv.Out, "%s\n", secret)
			return err
		}),
	}
}
