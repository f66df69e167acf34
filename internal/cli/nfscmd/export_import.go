package nfscmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/exportfs"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type exportImportOptions struct {
	places, nfsConf                  []string
	resolve, allowNested, manageGIDs bool
}

func newExportImportCmd(inv *command.Invocation) *cobra.Command {
	var o exportImportOptions
	c := &cobra.Command{
		Use: "import FILE", Short: "import NFS exports from an /etc/exports file",
		Long: `Reads the exports(5) file of another NFS server, and exports the same
directories to the same clients. Mount paths stay the same, except that fsid=0
also applies to NFSv3. Either all exports are imported or none. Ignored options
are listed, and unknown options fail the import. Changing an existing rule, or
giving more access to a directory that is already exported, needs --force.

Copy the data into a volume first. If a directory in the file is not on a
mounted volume, use --map to give its new location.

Clients must be IP addresses, networks or "*". With --resolve, host names are
replaced by their current addresses. Netgroups and wildcard names are not
supported.

In Ashlar, an export includes all its subdirectories, even those that the old
server hid because they were separate file systems. For example, the clients of
/srv could also reach a separate export /srv/private that does not list them.
The import fails in that case. Use --map to put the nested directory elsewhere,
or --allow-nested to accept this access.

The setting manage-gids is not in the exports file, and Debian turns it on by
default. Give the old server's nfs.conf with --nfs-conf, or use --manage-gids.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar export import /etc/exports --map /srv/nfs=main:/nfs
  ashlar export import /etc/exports --nfs-conf /etc/nfs.conf --map /srv=main:/srv
  ashlar export import old-server.exports --map /home=homes:/ --map /srv=main:/srv`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return runExportImport(c.Context(), inv, a[0], &o)
		},
	}
	c.Flags().StringSliceVar(&o.places, "map", nil, "new location of a directory of the old server, as DIRECTORY=VOLUME:/PATH; may be repeated")
	c.Flags().BoolVar(&o.resolve, "resolve", false, "resolve host names once, and export to their addresses")
	c.Flags().BoolVar(&o.allowNested, "allow-nested", false, "let the clients of an export reach nested exports that do not list them")
	c.Flags().StringArrayVar(&o.nfsConf, "nfs-conf", nil, "nfs.conf of the old server, from which to take manage-gids; may be repeated")
	c.Flags().BoolVar(&o.manageGIDs, "manage-gids", false, "look up each user's groups on the gateway, in all imported rules")
	return c
}

func runExportImport(ctx context.Context, inv *command.Invocation, file string, o *exportImportOptions) error {
	conf, err := readNFSConf(inv, o.nfsConf)
	if err != nil {
		return err
	}
	var resolver exportfs.Resolver
	if o.resolve {
		resolver = func(name string) ([]netip.Addr, error) { return net.DefaultResolver.LookupNetIP(ctx, "ip", name) }
	}
	entries, err := readExports(inv, file, resolver)
	if err != nil {
		return err
	}
	var errs []error
	all, dirs := []admin.Export{}, []command.VolumePath{}
	for _, e := range entries {
		r, err := inv.MapImportedPath("", e.Path, o.places)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		for i := range e.Rules {
			e.Rules[i].ManageGIDs = o.manageGIDs || conf.ManageGIDs
		}
		dirs = append(dirs, r)
		all = append(all, admin.Export{Volume: r.Volume, Path: path.Join("/", r.Name), Mount: e.Mount, Rules: e.Rules})
	}
	if err := errors.Join(errs...); err != nil {
		return cmderr.Hintf(exit.Error{Code: exit.Usage, Err: err}, "copy the files into a volume, and give their location, as in --map /srv=main:/srv")
	}
	return withExports(ctx, inv, func(f *command.Files) error {
		for _, r := range dirs {
			errs = append(errs, command.CheckExportable(ctx, f, r))
		}
		if err := errors.Join(errs...); err != nil {
			return err
		}
		existing, _, err := admin.ReadExports(ctx, f.Client)
		if err != nil {
			return err
		}
		notes, err := exportfs.CheckOverlaps(entries, all, existing, o.allowNested)
		for _, n := range notes {
			fmt.Fprintln(inv.Err, n)
		}
		if err != nil {
			return err
		}
		for i := range all {
			all[i].AnonymousRoot = true // the default is nobody, so zero comes from anonuid=0 or anongid=0
		}
		err = admin.AddExports(ctx, command.CheckedStore(f.Client, ReadExports, func(was, now []admin.Export) error {
			if err := inv.Confirm(weakening.Exports(was, now)); err != nil || inv.Force {
				return err
			}
			return cmderr.NeedsForcef(checkRulesKept(was, now), "the import would replace its rules; to edit them instead, use `ashlar export set`")
		}), all...)
		if err != nil {
			return err
		}
		if err := f.Client.Admin().AwaitExports(ctx); err != nil {
			return err
		}
		warnOfNoKeytab(ctx, inv, f, all...)
		inv.WarnOfNoGateway(ctx, f.Client, "NFS")
		if inv.JSON {
			return command.PrintJSON(inv.Out, all)
		}
		for i := range all {
			line, _ := MountLine(ctx, f.Client.Admin(), &all[i], &all[i].Rules[0])
			inv.Sayf("%s is exported; mount it with `%s`", all[i].Source(), line)
		}
		return nil
	})
}

// ReadExports reads a file, and says what there is to know of it.
func readExports(inv *command.Invocation, file string, resolve exportfs.Resolver) ([]exportfs.Entry, error) {
	text, err := readFile(inv, file, exportfs.FileMax)
	if err != nil {
		return nil, err
	}
	entries, notes, err := exportfs.Parse(text, resolve)
	if err == nil && len(entries) == 0 {
		notes = append(notes, ashlar.Printable(file)+" contains no exports; the old server may also have exports in /etc/exports.d")
	}
	for _, n := range notes {
		fmt.Fprintln(inv.Err, n)
	}
	return entries, err
}

// readNFSConf reads nfs.conf files in order, and prints their notes.
func readNFSConf(inv *command.Invocation, files []string) (conf exportfs.Conf, err error) {
	for _, file := range files {
		text, err := readFile(inv, file, exportfs.FileMax)
		if err != nil {
			return conf, err
		}
		notes, err := conf.Read(text)
		if err != nil {
			return conf, fmt.Errorf("cannot read %s: %w", ashlar.Printable(file), err)
		}
		for _, n := range notes {
			fmt.Fprintf(inv.Err, "%s: %s\n", ashlar.Printable(file), n)
		}
	}
	return conf, nil
}
