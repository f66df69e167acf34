package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type keyOptions struct {
	rights                wire.Rights
	volumes, images, from []string
	output                string
}

func newKeyCreateCmd(g *global) *cobra.Command {
	var o keyOptions
	c := &cobra.Command{
		Use: "create NAME", Short: "make a key, as a client file",
		Long: `Writes NAME.toml: a client file with all that a machine needs to use the
cluster. Its private key is made here, and is nowhere else. Copy it to that
machine as /etc/ashlar/client.toml, mode 0600, or name it by --cluster.

Without options a key reads and writes all volumes and images, and does not
administer. With --volume or --images it has only what those name.
What it may do never changes: make another, and revoke this one.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar key create web --volume main --read-only --squash --from 10.0.0.0/8
  ashlar key create ops --admin --output ~/ashlar.toml`,
		Args: args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, names []string) error {
			if err := o.check(names[0]); err != nil {
				return err
			}
			return g.admin(func(a *admin) error { return runKeyCreate(c.Context(), g, a, names[0], &o) })
		},
	}
	f := c.Flags()
	f.StringSliceVar(&o.volumes, "volume", nil, "a volume that it may use; repeat for more (default all)")
	f.StringSliceVar(&o.images, "images", nil, "a pool whose images it may use, but not make or remove; repeat for more")
	f.BoolVar(&o.rights.ReadOnly, "read-only", false, "it changes nothing")
	f.BoolVar(&o.rights.Squash, "squash", false, "its root is nobody, and the masters check modes")
	f.StringSliceVar(&o.from, "from", nil, "an address or network that it may come from; repeat for more (default any)")
	f.BoolVar(&o.rights.Admin, "admin", false, "it may administer, and so do everything")
	f.BoolVar(&o.rights.Encrypt, "encrypt", false, "its data is encrypted on the wire, whatever the cluster's switch says")
	f.StringVarP(&o.output, "output", "o", "", "file to write, - for standard output (default NAME.toml)")
	g.completeFlag(c, "images", g.completeImagePools)
	g.completeFlag(c, "volume", g.completeVolumeNames)
	return c
}

// check refuses what is wrong whatever the cluster has, and fills in the address ranges.
func (o *keyOptions) check(name string) error {
	if !config.ValidName(name) {
		return usagef("key %q: %s", name, config.NameRule)
	}
	if len(o.images) > 0 && o.rights.Squash {
		return usagef("--images does not go with --squash: images are root's")
	}
	if len(o.volumes)+len(o.images) > wire.KeyVolumesMax || len(o.from) > wire.KeyRangesMax {
		return usagef("a key names at most %d volumes and %d address ranges", wire.KeyVolumesMax, wire.KeyRangesMax)
	}
	for _, s := range o.from {
		s = strings.TrimSpace(s)
		p, err := netip.ParsePrefix(s)
		if a, aerr := netip.ParseAddr(s); aerr == nil {
			p, err = a.Unmap().Prefix(a.Unmap().BitLen())
		}
		if err != nil || p.Addr().Is4In6() {
			return usagef("--from %q: want an address, or a network such as 10.0.0.0/8", s)
		}
		o.rights.From = append(o.rights.From, p.Masked())
	}
	return nil
}

func runKeyCreate(ctx context.Context, g *global, a *admin, name string, o *keyOptions) (err error) {
	file := cmp.Or(o.output, name+".toml")
	if file != "-" { // first: a key that cannot be written is not made
		f, ferr := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(ferr, fs.ErrExist) {
			return hintf(ferr, "remove it, or name another file by --output")
		}
		if ferr != nil {
			return ferr
		}
		defer func() {
			if _ = f.Close(); err != nil {
				_ = os.Remove(file)
			}
		}()
	}
	info, text, err := a.createKey(ctx, name, o)
	if err != nil {
		return err
	}
	if file == "-" {
		if g.json {
			return printJSON(g.Out, map[string]string{"name": name, "id": info.ID, "text": string(text)})
		}
		_, err = g.Out.Write(text)
		return err
	}
	if err := config.WriteFile(file, text, 0o600); err != nil {
		return hintf(err, "`ashlar key revoke %s` frees the name for another try", name)
	}
	if g.json {
		return printJSON(g.Out, map[string]string{"name": name, "id": info.ID, "file": file})
	}
	g.sayf("key %s may %s\nwritten: %s\nnext: copy it to its machine as %s, mode 0600", name, info.may(), file, config.DefaultClientFile)
	return nil
}

// createKey makes a key, and returns the text of its client file.
func (a *admin) createKey(ctx context.Context, name string, o *keyOptions) (info keyInfo, text []byte, err error) {
	t, err := a.trust(ctx)
	if err != nil {
		return info, nil, err
	}
	st := t.status
	h, names := wire.Holder{Kind: wire.HolderKey, Name: name, Rights: o.rights}, map[ashlar.VolumeID]string{}
	volume := a.conf.Volume
	for _, v := range slices.Backward(o.volumes) {
		volume = strings.TrimSpace(v)
		i := slices.IndexFunc(st.Volumes, func(v wire.VolumeStatus) bool { return v.Name == volume })
		if i < 0 {
			return info, nil, hintf(ashlar.E("volume", ashlar.NotExist, volume, nil), "`ashlar volume list` shows the volumes there are")
		}
		names[ashlar.VolumeID(st.Volumes[i].ID)] = volume
	}
	for _, pool := range o.images {
		i := slices.IndexFunc(st.Images, func(i wire.ImagesStatus) bool { return i.Pool == strings.TrimSpace(pool) })
		if i < 0 {
			return info, nil, hintf(ashlar.E("images of pool", ashlar.NotExist, pool, nil), "make the first one with `ashlar image create`")
		}
		names[ashlar.VolumeID(st.Images[i].Volume)] = imagesOf(st.Images[i].Pool)
	}
	h.Volumes = slices.Sorted(maps.Keys(names))
	cluster, err := ashlar.ParseClusterID(st.Cluster)
	if err != nil {
		return info, nil, err
	}
	c, err := a.certify(ctx, h)
	if err != nil {
		return info, nil, err
	}
	var masters []config.Master
	for _, m := range st.Masters {
		masters = append(masters, config.Master{Name: m.Name, Addr: m.Addr})
	}
	text, err = c.Text(nil)
	return describeKey(&wire.Key{Holder: c.Holder}, names), config.KeyText(cluster, masters, volume, text), err
}

// certify makes a key pair, and gets its certificate.
func (a *admin) certify(ctx context.Context, h wire.Holder) (*trust.Credential, error) {
	key, err := trust.NewKeyPair()
	if err != nil {
		return nil, err
	}
	var r wire.Certified
	err = a.call(ctx, &wire.Certify{Holder: h, PublicKey: key.Public}, &r)
	if errors.Is(err, ashlar.Exist) {
		err = hintf(err, "take another name, or `ashlar key revoke %v` first", h)
	}
	if err != nil {
		return nil, err
	}
	return trust.NewCredential(key, r.Certificate, r.Trust.Authority)
}

func (g *global) completeVolumeNames(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	_ = g.withStatus(ctx, func(st *wire.Status) error { // nothing is offered then
		for _, v := range st.Volumes {
			names = append(names, v.Name)
		}
		return nil
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (g *global) completeImagePools(c *cobra.Command, _ []string, _ string) (pools []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	_ = g.withStatus(ctx, func(st *wire.Status) error { // nothing is offered then
		for _, i := range st.Images {
			pools = append(pools, i.Pool)
		}
		return nil
	})
	return pools, cobra.ShellCompDirectiveNoFileComp
}
