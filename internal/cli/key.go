package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/wire"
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

// needsUpgrade explains the refusal of masters that know nothing of certificates.
func needsUpgrade(err error) error {
	if errors.Is(err, ashlar.Unsupported) {
		return hintf(err, "a master is of a release without certificates: upgrade every node first")
	}
	return err
}

// keys returns all keys, by name and age.
func (a *admin) keys(ctx context.Context) (*wire.Keys, error) {
	var all []wire.Key
	for q := new(wire.ListKeys); ; q.After = all[len(all)-1].Holder.ID {
		page := new(wire.Keys)
		if err := a.call(ctx, q, page); err != nil {
			return nil, needsUpgrade(err)
		}
		if all = append(all, page.Keys...); page.More {
			continue
		}
		slices.SortFunc(all, func(a, b wire.Key) int {
			return cmp.Or(cmp.Compare(b.Holder.Kind, a.Holder.Kind), config.CompareNames(a.Holder.Name, b.Holder.Name), cmp.Compare(a.Created, b.Created))
		})
		page.Keys = all
		return page, nil
	}
}

// keyInfo is a key as it is shown.
type keyInfo struct {
	Name     string         `json:"name"`
	ID       string         `json:"id"`
	Admin    bool           `json:"admin"`
	Volumes  []string       `json:"volumes"` // none for all
	ReadOnly bool           `json:"read_only"`
	Squash   bool           `json:"squash"`
	Encrypt  bool           `json:"encrypt"`
	From     []netip.Prefix `json:"from"` // none for anywhere
	Created  time.Time      `json:"created"`
	By       string         `json:"created_by"`
	Revoked  time.Time      `json:"revoked,omitzero"`
}

// imagesOf is how the images of a pool are shown among the volumes of a key.
func imagesOf(pool string) string { return "images:" + pool }

func describeKey(k *wire.Key, volumes map[ashlar.VolumeID]string) keyInfo {
	h := &k.Holder
	i := keyInfo{
		Name: h.String(), ID: h.ID.String(), Admin: h.Administers(), Volumes: []string{}, ReadOnly: h.ReadOnly, Squash: h.Squash,
		Encrypt: h.Encrypt, From: append([]netip.Prefix{}, h.From...), Created: time.Unix(0, k.Created), By: k.By,
	}
	for _, id := range h.Volumes {
		i.Volumes = append(i.Volumes, cmp.Or(volumes[id], "(deleted)"))
	}
	if k.Revoked != 0 {
		i.Revoked = time.Unix(0, k.Revoked)
	}
	return i
}

// may says what a key may do.
func (i *keyInfo) may() string {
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
			return g.admin(func(a *admin) error { return runKeyList(c.Context(), g, a, all) })
		},
	}
	c.Flags().BoolVar(&all, "all", false, "also those that were revoked")
	return c
}

func runKeyList(ctx context.Context, g *global, a *admin, all bool) error {
	keys, err := a.keys(ctx)
	if err != nil {
		return err
	}
	st, err := a.Status(ctx)
	if err != nil {
		return err
	}
	volumes := map[ashlar.VolumeID]string{}
	for _, v := range st.Volumes {
		volumes[ashlar.VolumeID(v.ID)] = v.Name
	}
	for _, i := range st.Images {
		volumes[ashlar.VolumeID(i.Volume)] = imagesOf(i.Pool)
	}
	infos := []keyInfo{}
	t := table.New("name", "id", "created", "by", "may")
	for _, k := range keys.Keys {
		i := describeKey(&k, volumes)
		may := i.may()
		if k.Revoked != 0 {
			may = "nothing: revoked " + i.Revoked.Format(time.DateTime)
		}
		if all || k.Revoked == 0 {
			infos = append(infos, i)
			t.Add(i.Name, i.ID, i.Created.Format(time.DateTime), i.By, may)
		}
	}
	if g.json {
		return printJSON(g.Out, infos)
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
			return g.admin(func(a *admin) error { return runKeyRevoke(c.Context(), g, a, names[0], force) })
		},
	}
	c.Flags().BoolVar(&force, "force", false, "also a node that is part of the cluster")
	return c
}

func runKeyRevoke(ctx context.Context, g *global, a *admin, name string, force bool) error {
	if name == (wire.Holder{}).String() {
		return hintf(usagef("the secret is no key"), "`ashlar trust retire-secret` has it let nobody in")
	}
	t, err := a.trust(ctx)
	if err != nil {
		return err
	}
	named := slices.DeleteFunc(slices.Clone(t.keys.Keys), func(k wire.Key) bool {
		return k.Holder.String() != name && k.Holder.ID.String() != strings.ToLower(name)
	})
	if len(named) == 0 {
		return hintf(ashlar.E("key", ashlar.NotExist, name, nil), "`ashlar key list` shows the keys there are")
	}
	h := named[len(named)-1].Holder
	if slices.ContainsFunc(named, func(k wire.Key) bool { return k.Holder.ID == t.keys.Caller.ID }) {
		return hintf(usagef("%v is the key of this command", h), "revoke it with another that administers, or as root on another node")
	}
	if h.Kind == wire.HolderNode && !t.majorityWithout(h.Name) {
		return hintf(ashlar.E("revoke", ashlar.Busy, h.String(), errors.New(noMajority)),
			"first bring back the masters that are away, or add others by `ashlar node add`")
	}
	if h.Kind == wire.HolderNode && slices.Contains(t.nodes, h.Name) && !force {
		return hintf(ashlar.E("revoke", ashlar.Busy, h.String(), errors.New("the node is part of the cluster")),
			"`ashlar why --if-lost %s` says what losing it means; then give --force", h.Name)
	}
	ids := []string{}
	for _, k := range named {
		if err := a.call(ctx, &wire.Revoke{ID: k.Holder.ID}, nil); err != nil {
			return err
		}
		ids = append(ids, k.Holder.ID.String())
	}
	if g.json {
		return printJSON(g.Out, map[string]any{"name": h.String(), "revoked": ids})
	}
	g.sayf("%v is revoked", h)
	for _, k := range t.keys.Keys {
		if k.By == h.String() && k.Holder.String() != k.By && k.Revoked == 0 {
			g.sayf("it has made %v, which is still let in", k.Holder)
		}
	}
	if h.Administers() && !t.SecretRetired {
		g.sayf("its holder could know the secret, which is still let in: `ashlar trust retire-secret`")
	}
	return nil
}

func (g *global) completeKeys(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	_ = g.admin(func(a *admin) error { // nothing is offered then
		ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
		defer cancel()
		keys, err := a.keys(ctx)
		if err != nil {
			return err
		}
		for _, k := range keys.Keys {
			if k.Revoked == 0 {
				names = append(names, k.Holder.String())
			}
		}
		return nil
	})
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}
