package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newKeyCmd(g *global) *cobra.Command {
	return newNoun("key", "give clients keys, and take them back",
		`A key is a client file with a certificate in it, which says what its holder may
do. Give every machine or job its own: one that is lost is revoked, and nobody
else notices. Nodes have keys too, named node:NAME.`,
		`  ashlar key create web --volume main --read-only --from 10.0.0.0/8
  ashlar key revoke web`,
		newKeyCreateCmd(g), newKeyListCmd(g), newKeyRevokeCmd(g))
}

// keyRights describes the rights of a key.
func keyRights(i *admin.Key) string {
	volumes := cmp.Or(strings.Join(i.Volumes, " "), "all volumes")
	out := "read and write " + volumes
	if i.Admin {
		out = "administer"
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

func newKeyListCmd(g *global) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "list", Short: "list the keys of clients and nodes",
		Long: "Lists the keys that are let in, what each may do, and whose key made it.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar key list
  ashlar key list --all -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error { return runKeyList(c.Context(), g, a, all) })
		},
	}
	c.Flags().BoolVar(&all, "all", false, "also those that were revoked")
	return c
}

func runKeyList(ctx context.Context, g *global, a *admin.Conn, all bool) error {
	keys, err := a.Keys(ctx)
	if err != nil {
		return err
	}
	keys = slices.DeleteFunc(keys, func(k admin.Key) bool { return !all && !k.Revoked.IsZero() })
	if g.json {
		return printJSON(g.Out, keys)
	}
	t := table.New("name", "id", "created", "by", "may")
	for _, k := range keys {
		may := keyRights(&k)
		if !k.Revoked.IsZero() {
			may = "nothing: revoked " + k.Revoked.Format(time.DateTime)
		}
		t.Add(k.Name, k.ID, k.Created.Format(time.DateTime), k.By, may)
	}
	g.printTable(t)
	return nil
}

func newKeyRevokeCmd(g *global) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "revoke NAME|ID", Short: "withdraw a key, for good",
		Long: `Withdraws a key. Within a second its connections are closed, its sessions lost
and its locks passed on; what it had not written by then is never written. Its
name is free for a new key.

node:NAME withdraws the keys of a node, whose machine or disk has left your
hands. A node that is still part of the cluster takes --force: to the others
it is then as if it had died. A master that the majority needs is refused.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar key revoke laptop
  ashlar key revoke node:n4`,
		Args: args(1, 1), ValidArgsFunction: g.completeKeys,
		RunE: func(c *cobra.Command, names []string) error {
			return g.admin(func(a *admin.Conn) error { return runKeyRevoke(c.Context(), g, a, names[0], force) })
		},
	}
	c.Flags().BoolVar(&force, "force", false, "also a node that is part of the cluster")
	return c
}

func runKeyRevoke(ctx context.Context, g *global, a *admin.Conn, name string, force bool) error {
	r, err := a.RevokeKey(ctx, name, force)
	if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, map[string]any{"name": r.Name, "revoked": r.IDs})
	}
	g.sayf("%s is revoked", r.Name)
	for _, created := range r.Created {
		g.sayf("it has made %s, which is still let in", created)
	}
	if r.KnowsSecret {
		g.sayf("its holder could know the secret, which is still let in: `ashlar trust retire-secret`")
	}
	return nil
}

func (g *global) completeKeys(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	_ = g.admin(func(a *admin.Conn) error { // nothing is offered then
		ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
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
		return nil
	})
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}
