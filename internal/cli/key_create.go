package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
)

type keyOptions struct {
	admin.KeyOptions
	from   []string
	output string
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
			return g.admin(func(a *admin.Conn) error { return runKeyCreate(c.Context(), g, a, names[0], &o) })
		},
	}
	f := c.Flags()
	f.StringSliceVar(&o.Volumes, "volume", nil, "a volume that it may use; repeat for more (default all)")
	f.StringSliceVar(&o.Images, "images", nil, "a pool whose images it may use, but not make or remove; repeat for more")
	f.BoolVar(&o.ReadOnly, "read-only", false, "it changes nothing")
	f.BoolVar(&o.Squash, "squash", false, "its root is nobody, and the masters check modes")
	f.StringSliceVar(&o.from, "from", nil, "an address or network that it may come from; repeat for more (default any)")
	f.BoolVar(&o.Admin, "admin", false, "it may administer, and so do everything")
	f.BoolVar(&o.Encrypt, "encrypt", false, "its data is encrypted on the wire, whatever the cluster's switch says")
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
	if len(o.Images) > 0 && o.Squash {
		return usagef("--images does not go with --squash: images are root's")
	}
	if len(o.Volumes)+len(o.Images) > admin.KeyVolumesMax || len(o.from) > admin.KeyRangesMax {
		return usagef("a key names at most %d volumes and %d address ranges", admin.KeyVolumesMax, admin.KeyRangesMax)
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
		o.From = append(o.From, p.Masked())
	}
	return nil
}

func runKeyCreate(ctx context.Context, g *global, a *admin.Conn, name string, o *keyOptions) (err error) {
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
	info, text, err := a.CreateKey(ctx, name, o.KeyOptions)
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
	g.sayf("key %s may %s\nwritten: %s\nnext: copy it to its machine as %s, mode 0600", name, keyRights(&info), file, config.DefaultClientFile)
	return nil
}

func (g *global) completeVolumeNames(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	_ = g.withStatus(ctx, func(st *ashlar.Status) error { // nothing is offered then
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
	_ = g.withStatus(ctx, func(st *ashlar.Status) error { // nothing is offered then
		for _, i := range st.Images {
			pools = append(pools, i.Pool)
		}
		return nil
	})
	return pools, cobra.ShellCompDirectiveNoFileComp
}
