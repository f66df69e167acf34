package nfscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewExport returns `ashlar export`.
func NewExport(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("export", "export directories over NFS",
		`Manages NFS exports. Every gateway serves every export, over NFS 4.1, 4.2 and by
default 3. Each export has rules that list the allowed clients. If several rules
match a client, the rule with the smallest address range applies.

Without Kerberos, the server trusts the user IDs that clients send. In that
case, export a directory only to machines whose administrators you trust with
all files in it.`,
		`  ashlar export add main:/projects --to 10.0.0.0/24
  mount -t nfs -o vers=4.2,nosuid,nodev 10.0.0.1:/main/projects /mnt      # on a client
  ashlar export list`,
		inv.WithForceFlag(newExportAddCmd(inv)), inv.WithForceFlag(newExportSetCmd(inv)), newExportListCmd(inv), inv.WithForceFlag(newExportRemoveCmd(inv)), inv.WithForceFlag(newExportImportCmd(inv)),
		newExportClientsCmd(inv), newExportEvictCmd(inv), newExportPublishedCmd(inv), newKeytabCmd(inv), newPrincipalCmd(inv), newExportTLSCmd(inv))
}

func newExportAddCmd(inv *command.Invocation) *cobra.Command {
	var to []string
	given := field.Changes{}
	c := &cobra.Command{
		Use: "add PATH --to CLIENTS", Short: "export a directory, or add a rule to an export",
		Long: `Exports a directory, including all its subdirectories, over NFS. PATH is
VOLUME:/PATH or a path on a mounted volume. CLIENTS is an IP address, a network
such as 10.0.0.0/24, or ALL.

The command fails if the export has a different rule for the same clients. To
change a rule, use "ashlar export set". A new rule needs --force if it gives
clients more access than their present rule, contains the addresses of another
rule, or lets more clients reach an export inside this one.

The change applies immediately, even to existing mounts. Nested exports are an
exception: if you give the inner and the outer export different rules, mount the
inner directory again on its clients. Until then, the outer rule can still apply
to them.

The values of --squash correspond to root_squash, all_squash and no_root_squash.

A client sends at most 16 groups for a user. With --manage-gids, the gateway
looks up the user's groups on its own machine instead. Every gateway must then
know the users, for example through LDAP, SSSD or winbind.

--ino32 is for clients that run 32-bit programs without large file support.
These clients must unmount the export before you turn the option on or off.

--sec lists the allowed authentication flavors, with the preferred flavor first:

  sys    trust the user IDs that the client machine sends
  krb5   authenticate users with Kerberos
  krb5i  like krb5, and also sign each request
  krb5p  like krb5i, and also encrypt each request

--xprtsec lists the allowed kinds of connection:

  none   no TLS
  tls    TLS, with or without a client certificate
  mtls   mutual TLS with an Ashlar key, whose own restrictions also apply

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar export add main:/projects --to 10.0.0.0/24
  ashlar export add main:/projects --to 10.0.0.9 --squash none --force
  ashlar export add main:/research --to 10.0.0.0/24 --manage-gids
  ashlar export add homes:/ --to ALL --sec krb5p:krb5i
  ashlar export add main:/web --to 10.0.0.0/8 --xprtsec mtls
  ashlar export add /mnt/main/pub --to ALL --read-only --squash all --mount /pub`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteExports(inv),
		RunE: func(c *cobra.Command, a []string) error { return runExportAdd(c.Context(), inv, given, to, a[0]) },
	}
	c.Flags().StringSliceVar(&to, "to", nil, "allowed clients: an IP address, a network or ALL; may be repeated")
	inv.AddCreateFlags(c, given, schema.Exports.Fields, schema.ExportRules.Fields)
	return c
}

func runExportAdd(ctx context.Context, inv *command.Invocation, given field.Changes, to []string, arg string) error {
	if len(to) == 0 {
		return cmderr.Usagef("--to is required: give the allowed clients as an IP address, a network such as 10.0.0.0/24, or ALL")
	}
	r, err := command.LocateDirectory(inv, arg)
	if err != nil {
		return err
	}
	e, rule := schema.Exports.New(given), schema.ExportRules.New(given)
	e.Volume, e.Path = r.Volume, r.Name
	AddRules(e, *rule, to)
	e.AnonymousRoot = true // the flags default to nobody, so zero is the user's choice
	return withExports(ctx, inv, func(f *command.Files) error {
		if err := command.CheckExportable(ctx, f, r); err != nil {
			return err
		}
		var added []string
		err := admin.AddExports(ctx, command.CheckedStore(f.Client, ReadExports, func(was, now []admin.Export) error {
			added = newClients(was, e)
			return cmp.Or(checkRulesKept(was, now), inv.Confirm(weakening.Exports(was, now).WithoutGrants()))
		}), *e)
		if err != nil {
			return err
		}
		if len(added) > 0 { // --force only restores the earlier rules
			inv.OnUndo("export remove", []string{r.Text}, append(command.RepeatFlag("to", added), "force", "true")...)
		}
		if err := cmp.Or(f.Client.Admin().AwaitExports(ctx), follow.ExportsOf(ctx, f.Client)); err != nil {
			return err
		}
		all, _, err := admin.ReadExports(ctx, f.Client)
		if err != nil {
			return err
		}
		for _, now := range all {
			if now.Volume == r.Volume && client.Clean(now.Path) == r.Name {
				line, fixed := MountLine(ctx, f.Client.Admin(), &now, rule)
				inv.Sayf("%s is exported to %s; mount it with `%s`", now.Source(), strings.Join(to, ", "), line)
				if fixed {
					inv.Sayf("this address does not fail over; for high availability, mount a floating address from `ashlar address add`")
				}
				warnOfNesting(inv, all, &now)
			}
		}
		warnOfNoKeytab(ctx, inv, f, *e)
		inv.WarnOfNoGateway(ctx, f.Client, "NFS")
		return nil
	})
}

// AddRules gives an export one rule for each of some clients, who may be listed twice.
func AddRules(e *admin.Export, rule admin.ExportRule, clients []string) {
	for _, to := range clients {
		rule.To = strings.TrimSpace(to)
		one := admin.Export{Volume: e.Volume, Rules: []admin.ExportRule{rule}}
		_ = one.Check() // it normalizes the rule, and admin.AddExports reports its error
		if !slices.Contains(e.Rules, one.Rules[0]) {
			e.Rules = append(e.Rules, one.Rules[0])
		}
	}
}

// newClients returns the clients of an export's rules for which its directory has no rule yet.
func newClients(all []admin.Export, e *admin.Export) (clients []string) {
	i := slices.IndexFunc(all, func(o admin.Export) bool { return o.Volume == e.Volume && client.Clean(o.Path) == client.Clean(e.Path) })
	for _, r := range e.Rules {
		if i < 0 || all[i].RuleFor(r.To) == nil {
			clients = append(clients, r.To)
		}
	}
	return clients
}

// withExports runs fn in a session in which the exports have the present paths of their directories.
func withExports(ctx context.Context, inv *command.Invocation, fn func(*command.Files) error) error {
	return inv.WithFiles(ctx, func(f *command.Files) error {
		if err := follow.ExportsOf(ctx, f.Client); err != nil {
			return err
		}
		return fn(f)
	})
}

// warnOfNesting prints a warning if an exported directory contains another one, or lies in one.
// The file handles that clients already have may then name the outer export.
func warnOfNesting(inv *command.Invocation, all []admin.Export, added *admin.Export) {
	for _, e := range all {
		if e.Contains(added) || added.Contains(&e) {
			fmt.Fprintf(inv.Err, "ashlar: warning: this export and %s are nested, so the outer rule can still apply to clients that already use the inner directory\n"+
				"  next: if the two rules differ, unmount and mount again on those clients\n", e.Source())
			return
		}
	}
}

// GatewayHost returns the address at which clients reach a gateway. It prefers a floating address.
// fixed reports that it is a gateway's own address instead, which is never that of a gateway in without.
func GatewayHost(ctx context.Context, c *admin.Conn, without ...string) (host string, fixed bool) {
	host, fixed = "GATEWAY", true
	all, err := admin.Gateways(ctx, c) // without an answer the reader knows one
	all = slices.DeleteFunc(all, func(o admin.Gateway) bool { return o.Away || o.Drained || slices.Contains(without, o.Name) })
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
		if i := slices.IndexFunc(floating.List, func(a admin.Address) bool { return floating.Epoch(a.Net.Addr()) > 0 }); i >= 0 {
			host, fixed = floating.List[i].Net.Addr().String(), false
		}
	}
	return host, fixed
}

// MountLine returns the command with which a client mounts an export. fixed is that of GatewayHost.
func MountLine(ctx context.Context, c *admin.Conn, e *admin.Export, r *admin.ExportRule) (line string, fixed bool) {
	host, fixed := GatewayHost(ctx, c)
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	options := "vers=4.2,nosuid,nodev"
	if !r.TakesSec(admin.SecSys) {
		options, host = options+",sec="+r.Flavors()[0], "HOST" // of the principal nfs/HOST
		fixed = false
	}
	if first, _, _ := strings.Cut(r.Xprtsec, ":"); !r.TakesXprtsec(admin.XprtsecNone) {
		options += ",xprtsec=" + first
	}
	return "mount -t nfs -o " + options + " " + command.ShellQuoted(host+":"+e.Mount) + " /mnt", fixed
}

func newExportListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the NFS exports and their rules",
		Long: `Lists the NFS exports, with one line for each rule. MOUNTED AS is the path that
clients use to mount the export, and TO shows the allowed clients. An export
inside another export follows its directory through renames.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar export list
  ashlar export list -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return withExports(c.Context(), inv, func(f *command.Files) error {
				all, _, err := admin.ReadExports(c.Context(), f.Client)
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, all)
				}
				printExports(inv, all)
				return nil
			})
		},
	}
}

func printExports(inv *command.Invocation, all []admin.Export) {
	t := table.New("directory", "mounted as", "to", "access", "squash")
	for _, e := range all {
		for _, r := range e.Rules {
			t.Add(e.Source(), e.Mount, r.To, describeAccess(&r), r.Squash)
		}
	}
	inv.PrintTable(t)
}

// describeAccess lists the settings of a rule that differ from their defaults, apart from those for squashing.
func describeAccess(r *admin.ExportRule) string {
	access := "read and write"
	if r.ReadOnly {
		access = "read"
	}
	texts, defaults := schema.ExportRules.Texts(r), schema.ExportRules.Texts(schema.ExportRules.New(nil))
	for _, row := range schema.ExportRules.OfSet() {
		switch text := texts[row.Flag]; {
		case text == defaults[row.Flag], slices.Contains([]string{"read-only", "squash", "uid", "gid"}, row.Flag):
		case row.Flag == "any-port":
			access += ", any port"
		case text == "true":
			access += ", " + row.Flag
		default:
			access += ", " + row.Flag + "=" + strings.ReplaceAll(text, "\n", ":")
		}
	}
	return access
}

func newExportRemoveCmd(inv *command.Invocation) *cobra.Command {
	var to []string
	c := &cobra.Command{
		Use: "remove PATH", Short: "remove an NFS export, or some of its rules",
		Long: `Removes an NFS export, or some of its rules. Unless another rule or export
admits them, affected clients get "Stale file handle", or "Permission denied" if
the export remains. No files are deleted. The command needs --force if another
rule or an outer export would then give the clients more access.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar export remove main:/projects
  ashlar export remove main:/projects --to 10.0.0.9`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteExports(inv),
		RunE: func(c *cobra.Command, a []string) error {
			r, err := command.LocateDirectory(inv, a[0])
			if err != nil {
				return err
			}
			return withExports(c.Context(), inv, func(f *command.Files) error {
				s := f.Client.Admin()
				err := admin.RemoveExport(c.Context(), confirmedExports(inv, s), r.Volume, r.Name, to...)
				if err == nil {
					err = s.AwaitExports(c.Context())
				}
				if errors.Is(err, ashlar.NotExist) {
					return cmderr.Hintf(err, "run `ashlar export list` to see the exports")
				}
				if err == nil {
					inv.Sayf("%s is no longer exported%s", r.Text, toWhom(to))
				}
				return err
			})
		},
	}
	c.Flags().StringSliceVar(&to, "to", nil, "remove only the rules for these clients; may be repeated")
	return c
}

func toWhom(to []string) string {
	if len(to) == 0 {
		return ""
	}
	return " to " + strings.Join(to, ", ")
}

// CompleteExports offers the directories that are exported, and local paths.
func CompleteExports(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		var out []string
		_ = inv.Admin(func(s *admin.Conn) error { // without an answer there is nothing to offer
			all, _, err := admin.ReadExports(ctx, s)
			for i := range all {
				out = append(out, all[i].Source())
			}
			return err
		})
		return out, cobra.ShellCompDirectiveDefault
	}
}

// readFile reads at most limit+1 bytes of a file that the user named, so that the caller can detect
// a file that is too large.
func readFile(inv *command.Invocation, file string, limit int64) ([]byte, error) {
	f, err := inv.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit+1))
}
