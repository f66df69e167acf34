package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

const exportUsage = "name a directory: VOLUME:/PATH, or a path on a mounted volume"

func newExportCmd(g *global) *cobra.Command {
	return newNoun("export", "serve directories over NFS",
		`An exported directory is served by every gateway, over NFS 3, 4.1 and 4.2, to the clients
that its rules name. Of several rules that match, the one for the fewest addresses holds.

Without Kerberos clients say by themselves who their users are: export only to machines
whose administrators you trust with all files below the directory.`,
		`  ashlar export add main:/projects --to 10.0.0.0/24
  mount -t nfs -o vers=4.2 10.0.0.1:/main/projects /mnt      # on a client
  ashlar export list`,
		newExportAddCmd(g), newExportListCmd(g), newExportRemoveCmd(g), newExportImportCmd(g),
		newExportClientsCmd(g), newExportEvictCmd(g), newKeytabCmd(g), newPrincipalCmd(g), newExportTLSCmd(g))
}

type exportOptions struct {
	to     []string
	rule   admin.ExportRule
	squash string
	mount  string

	sec, xprtsec []string
}

func newExportAddCmd(g *global) *cobra.Command {
	var o exportOptions
	c := &cobra.Command{
		Use: "add PATH --to CLIENTS", Short: "export a directory, or to others, or otherwise",
		Long: `Exports a directory with all that is below it. CLIENTS are an address, a range such as
10.0.0.0/24, or ALL. A rule that the directory has for the same clients is replaced,
others stay. It is in force at once, also for who has mounted the directory.

--squash says whose users are not believed: root's (the default), all, or none's. They
are taken for --uid and --gid.

--sec lists how users say who they are, the preferred way first: sys (their machine says
it), krb5 (Kerberos does), krb5i (calls are signed, too), krb5p (and encrypted).
--xprtsec lists what connections may be: none, tls, or mtls (with a key of the cluster,
whose rules hold besides).

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar export add main:/projects --to 10.0.0.0/24
  ashlar export add main:/projects --to 10.0.0.9 --squash none
  ashlar export add homes:/ --to ALL --sec krb5p:krb5i
  ashlar export add main:/web --to 10.0.0.0/8 --xprtsec mtls
  ashlar export add /mnt/main/pub --to ALL --read-only --squash all --mount /pub`,
		Args: args(1, 1), ValidArgsFunction: g.completeExports,
		RunE: func(c *cobra.Command, a []string) error { return runExportAdd(c.Context(), g, &o, a[0]) },
	}
	f := c.Flags()
	f.StringSliceVar(&o.to, "to", nil, "address, range or ALL; may be repeated")
	f.BoolVar(&o.rule.ReadOnly, "read-only", false, "refuse every change")
	f.StringVar(&o.squash, "squash", string(admin.SquashRoot), "users that are not believed: root, all or none")
	f.Uint32Var(&o.rule.UID, "uid", ashlar.Nobody, "whom they are taken for")
	f.Uint32Var(&o.rule.GID, "gid", ashlar.Nobody, "and their group")
	f.BoolVar(&o.rule.AnyPort, "any-port", false, "let in programs of others than root, which may say that they are anybody")
	f.StringVar(&o.mount, "mount", "", "path by which clients mount it (default /VOLUME/PATH)")
	f.StringSliceVar(&o.sec, "sec", nil, "some of sys:krb5:krb5i:krb5p (default sys)")
	f.StringSliceVar(&o.xprtsec, "xprtsec", nil, "some of none:tls:mtls (default all)")
	for flag, words := range map[string][]string{
		"sec": {admin.SecSys, admin.SecKrb5, admin.SecKrb5i, admin.SecKrb5p}, "xprtsec": {admin.XprtsecNone, admin.XprtsecTLS, admin.XprtsecMTLS},
	} {
		g.completeFlag(c, flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
	}
	return c
}

func runExportAdd(ctx context.Context, g *global, o *exportOptions, arg string) error {
	if len(o.to) == 0 {
		return usagef("--to is missing: to whom? an address, a range such as 10.0.0.0/24, or ALL")
	}
	if err := o.rule.SetSecurity(strings.Join(o.sec, ":"), strings.Join(o.xprtsec, ":")); err != nil {
		return usagef("--%v", err)
	}
	text, err := g.locate(arg, exportUsage)
	if err != nil {
		return err
	}
	r, err := needRemote(text)
	if err != nil {
		return err
	}
	e := admin.Export{Volume: r.volume, Path: r.name, Mount: o.mount}
	for _, to := range o.to {
		rule := o.rule
		rule.To, rule.Squash = to, admin.Squash(o.squash)
		e.Rules = append(e.Rules, rule)
	}
	e.AnonymousRoot = true // the flags default to nobody, so zero is the user's choice
	return g.files(ctx, func(f *files) error {
		if err := exportable(ctx, f, r); err != nil {
			return err
		}
		if err := admin.AddExports(ctx, f.c, e); err != nil {
			return err
		}
		all, _, err := admin.ReadExports(ctx, f.c)
		if err != nil {
			return err
		}
		for _, now := range all {
			if now.Volume == r.volume && client.Clean(now.Path) == r.name {
				g.sayf("%s is exported to %s; `%s` mounts it", now.Source(), strings.Join(o.to, ", "), mountLine(ctx, f.c.Admin(), &now, &o.rule))
			}
		}
		g.warnOfNoKeytab(ctx, f, e)
		return nil
	})
}

// exportable refuses a path that is not a directory, or that leads through a symbolic link.
func exportable(ctx context.Context, f *files, r remote) error {
	v, err := f.volume(ctx, r)
	if err != nil {
		return err
	}
	dir := "."
	for name := range strings.SplitSeq(r.name, "/") {
		dir = path.Join(dir, name)
		switch fi, err := v.Lstat(dir); {
		case errors.Is(err, fs.ErrNotExist):
			return hintf(err, "make it first: `mkdir` on a mount of volume %s", r.volume)
		case err != nil:
			return err
		case fi.Mode().Type() == fs.ModeSymlink:
			return hintf(ashlar.E("export", ashlar.NotDir, r.text, fmt.Errorf("%s:/%s is a symbolic link", r.volume, dir)), "give the path that the link points to")
		case !fi.IsDir():
			return ashlar.E("export", ashlar.NotDir, r.text, nil)
		}
	}
	return nil
}

// mountLine is how a client with a rule mounts an export.
func mountLine(ctx context.Context, c *admin.Conn, e *admin.Export, r *admin.ExportRule) string {
	host := "GATEWAY"
	all, err := admin.Gateways(ctx, c) // without an answer the reader knows one
	all = slices.DeleteFunc(all, func(o admin.Gateway) bool { return o.Away || o.Drained })
	if err == nil && len(all) > 0 {
		host, _, _ = net.SplitHostPort(all[0].Addr)
		for _, p := range all[0].Portals {
			if h, _, err := net.SplitHostPort(p); err == nil && h != "" && !net.ParseIP(h).IsUnspecified() {
				host = h
				break
			}
		}
	}
	if floating, err := address.ReadTable(ctx, c); err == nil { // which outlive gateways
		if i := slices.IndexFunc(floating.List, func(a admin.Address) bool { return floating.Turn(a.Net.Addr()) > 0 }); i >= 0 {
			host = floating.List[i].Net.Addr().String()
		}
	}
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	options := "vers=4.2"
	if !r.TakesSec(admin.SecSys) {
		options, host = options+",sec="+r.Flavors()[0], "HOST" // of the principal nfs/HOST
	}
	if first, _, _ := strings.Cut(r.Xprtsec, ":"); !r.TakesXprtsec(admin.XprtsecNone) {
		options += ",xprtsec=" + first
	}
	return "mount -t nfs -o " + options + " " + host + ":" + e.Mount + " /mnt"
}

func newExportListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list exported directories, and to whom",
		Long: "Lists the exports, a line for each rule.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar export list
  ashlar export list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				all, _, err := admin.ReadExports(c.Context(), a)
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, all)
				}
				printExports(g, all)
				return nil
			})
		},
	}
}

func printExports(g *global, all []admin.Export) {
	t := table.New("directory", "mounted as", "to", "access", "squash")
	for i := range all {
		for k := range all[i].Rules {
			r, access := &all[i].Rules[k], "read and write"
			if r.ReadOnly {
				access = "read"
			}
			if r.AnyPort {
				access += ", any port"
			}
			if r.Sec != "" {
				access += ", sec=" + r.Sec
			}
			if r.Xprtsec != "" {
				access += ", xprtsec=" + r.Xprtsec
			}
			t.Add(all[i].Source(), all[i].Mount, r.To, access, r.Squash)
		}
	}
	g.printTable(t)
}

func newExportRemoveCmd(g *global) *cobra.Command {
	var to []string
	c := &cobra.Command{
		Use: "remove PATH", Short: "export a directory no more, or not to some",
		Long: `Takes an export away, or only its rules for some clients. Who has the directory mounted
gets "Stale file handle" from then on. Files stay.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar export remove main:/projects
  ashlar export remove main:/projects --to 10.0.0.9`,
		Args: args(1, 1), ValidArgsFunction: g.completeExports,
		RunE: func(c *cobra.Command, a []string) error {
			text, err := g.locate(a[0], exportUsage)
			if err != nil {
				return err
			}
			r, err := needRemote(text)
			if err != nil {
				return err
			}
			return g.admin(func(s *admin.Conn) error {
				err := admin.RemoveExport(c.Context(), s, r.volume, r.name, to...)
				if errors.Is(err, ashlar.NotExist) {
					return hintf(err, "`ashlar export list` shows the exports there are")
				}
				if err == nil {
					g.sayf("%s is not exported any more%s", text, toWhom(to))
				}
				return err
			})
		},
	}
	c.Flags().StringSliceVar(&to, "to", nil, "only the rules for these clients; may be repeated")
	return c
}

func toWhom(to []string) string {
	if len(to) == 0 {
		return ""
	}
	return " to " + strings.Join(to, ", ")
}

// completeExports offers the directories that are exported, and local paths.
func (g *global) completeExports(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(a) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	var out []string
	_ = g.admin(func(s *admin.Conn) error { // without an answer there is nothing to offer
		all, _, err := admin.ReadExports(ctx, s)
		for i := range all {
			out = append(out, all[i].Source())
		}
		return err
	})
	return out, cobra.ShellCompDirectiveDefault
}
