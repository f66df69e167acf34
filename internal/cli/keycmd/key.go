package keycmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewKey returns `ashlar key`.
func NewKey(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("key", "create, change and revoke access keys for clients",
		`Manages the keys with which clients authenticate. A key is a client file that
contains a certificate. The certificate states what the client may do.

Give each machine or job its own key. You can then revoke a lost key without
affecting other clients. Nodes also have keys, named node:NAME.

An S3 key is an access key with a secret, and works only with the S3 API.`,
		`  ashlar key create web --volume main --read-only --squash --from 10.0.0.0/8
  ashlar key revoke laptop`,
		newKeyCreateCmd(inv), newKeySetCmd(inv), newKeyListCmd(inv), newKeyRevokeCmd(inv))
}

// keyRights describes the rights of a key.
func keyRights(i *admin.Key) string {
	volumes := cmp.Or(strings.Join(i.Volumes, " "), "all volumes")
	out := "read and write " + volumes
	if i.Admin {
		out = "administer"
	} else if i.Provision {
		out = "provision, " + out
	} else if i.ReadOnly {
		out = "read " + volumes
	}
	if len(i.From) > 0 {
		out += ", from " + strings.Trim(fmt.Sprint(i.From), "[]")
	}
	if i.Squash {
		out += ", root squashed"
	}
	if i.Encrypt {
		out += ", data encrypted"
	}
	return out
}

func newKeyListCmd(inv *command.Invocation) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "list", Short: "list the keys of clients and nodes",
		Long: `Lists the keys of clients and nodes that are not revoked. For each key, BY shows
who created it and MAY shows its rights. The ID of an S3 key is its access key.

LAST-USED is the time of the last request or open connection. After a change of
leader, it can be up to 15 minutes too early.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar key list
  ashlar key list --all -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return inv.Admin(func(a *admin.Conn) error { return runKeyList(c.Context(), inv, a, all) })
		},
	}
	c.Flags().BoolVar(&all, "all", false, "include revoked keys")
	return c
}

func runKeyList(ctx context.Context, inv *command.Invocation, a *admin.Conn, all bool) error {
	keys, err := a.Keys(ctx)
	if err != nil {
		return err
	}
	entries := []keyEntry{}
	for _, k := range keys {
		if k.Revoked.IsZero() {
			entries = append(entries, keyEntry{Key: k, rights: keyRights(&k)})
		} else if all {
			entries = append(entries, keyEntry{Key: k, rights: endOfKey(&k)})
		}
	}
	s3Keys, err := listS3Keys(ctx, a, all)
	if err != nil {
		return err
	}
	if entries = append(entries, s3Keys...); inv.JSON {
		return command.PrintJSON(inv.Out, entries)
	}
	t := table.New("name", "id", "created", "by", "owner", "last-used", "expires", "may").WithHidden("editable")
	for _, k := range entries {
		created, editable := map[bool]string{true: field.FormatTime(k.Created)}[!k.Created.IsZero()], k.Revoked.IsZero() && !strings.HasPrefix(k.Name, "node:")
		t.Add(k.Name, k.ID, created, k.By, k.Owner, field.FormatTime(k.LastUsed), field.FormatTime(k.Expires), k.rights, map[bool]string{true: k.Name}[editable])
	}
	inv.PrintTable(t)
	return nil
}

func newKeyRevokeCmd(inv *command.Invocation) *cobra.Command {
	var force, unlisted bool
	c := &cobra.Command{
		Use: "revoke NAME|ID", Short: "revoke a key permanently",
		Long: `Revokes a key permanently. Normally within a second, the connections that use
the key are closed, their sessions end and their locks are released. Writes that
are still buffered on the client are discarded. You can reuse the name for a new
key, which gets none of the old key's rights. "ashlar config apply" never brings
a revoked key back.

For an S3 key, the gateways refuse all further requests, including those with
presigned URLs. Its access key cannot be used again. The key's buckets and
objects remain.

Use node:NAME to revoke the keys of a node, for example after its machine or
disk was stolen or disposed of. If the node is still a member of the cluster,
you must add --force. The other nodes then treat it as failed. You cannot revoke
a master that is needed for quorum, or the key that the command uses.

A metadata restore loses the S3 keys newer than the restored state. Other newer
keys are missing from "ashlar key list" until they are next used. Give
--unlisted instead of a name to revoke all client keys that are still missing.
This also applies after restoring a later backup.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar key revoke laptop
  ashlar key revoke node:n4
  ashlar key revoke --unlisted`,
		Args: command.Args(0, 1), ValidArgsFunction: CompleteKeys(inv),
		RunE: func(c *cobra.Command, names []string) error {
			if unlisted == (len(names) == 1) {
				return cmderr.Usagef("give either the name or ID of a key, or --unlisted")
			}
			if unlisted {
				return inv.Admin(func(a *admin.Conn) error { return runKeyRevokeUnlisted(c.Context(), inv, a) })
			}
			return inv.Admin(func(a *admin.Conn) error { return runKeyRevoke(c.Context(), inv, a, names[0], force) })
		},
	}
	c.Flags().BoolVar(&force, "force", false, "revoke a node even if it is still a member of the cluster")
	c.Flags().BoolVar(&unlisted, "unlisted", false, "revoke the client keys that a metadata restore has dropped from the list")
	return c
}

func runKeyRevokeUnlisted(ctx context.Context, inv *command.Invocation, a *admin.Conn) error {
	if err := a.RevokeUnlistedKeys(ctx); err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]any{"unlisted": true})
	}
	inv.Sayf("revoked all client keys that `ashlar key list` does not show")
	return nil
}

func runKeyRevoke(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, force bool) error {
	r, err := a.RevokeKey(ctx, name, force)
	if err != nil {
		return err
	}
	s3cmd.AwaitCaches(ctx)
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]any{"name": r.Name, "revoked": r.IDs})
	}
	inv.Sayf("revoked %s", r.Name)
	for _, created := range r.Created {
		inv.Sayf("it was used to create %s, which is still valid", created)
	}
	if r.KnowsSecret {
		inv.Sayf("its holder may know the cluster secret, which still grants access: run `ashlar trust retire-secret`")
	}
	return nil
}

// CompleteKeys offers the names of the valid client keys and of the S3 keys.
func CompleteKeys(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		_ = inv.Admin(func(a *admin.Conn) error { // nothing is offered then
			ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
			defer cancel()
			keys, err := a.Keys(ctx)
			if err != nil {
				return err
			}
			for _, k := range keys {
				if k.Revoked.IsZero() {
					names = append(names, k.Name)
				}
			}
			s3Keys, _, err := admin.ReadS3Keys(ctx, a)
			for i := range s3Keys {
				names = append(names, s3Keys[i].Name)
			}
			return err
		})
		return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
	}
}

// endOfKey says why and since when a revoked client key has no rights.
func endOfKey(k *admin.Key) string {
	if !k.Expires.IsZero() && !k.Revoked.Before(k.Expires) {
		return "nothing: expired " + k.Expires.Format(time.DateTime)
	}
	return "nothing: revoked " + k.Revoked.Format(time.DateTime)
}
