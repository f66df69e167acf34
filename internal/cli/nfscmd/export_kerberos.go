package nfscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newKeytabCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("keytab", "manage the Kerberos keytab for NFS",
		`Manages the keytab with which gateways verify the Kerberos tickets of NFS
clients. All gateways share one keytab, which the cluster stores encrypted. The
keytab needs a principal nfs/HOST for each host name that clients use to mount.`,
		`  kadmin -q "addprinc -randkey nfs/nas.example.com"
  kadmin -q "ktadd -k nas.keytab nfs/nas.example.com"
  ashlar export keytab set nas.keytab`,
		&cobra.Command{
			Use: "set FILE", Short: "install or replace the keytab",
			Long: `Installs FILE as the Kerberos keytab of all gateways, and replaces the previous
keytab. Only the AES keys of nfs/HOST principals are stored.

When you rotate keys, keep the old keys in the keytab until their tickets have
expired.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
			Example: "  ashlar export keytab set nas.keytab\n  ssh old-server cat /etc/krb5.keytab | ashlar export keytab set /dev/stdin",
			Args:    command.Args(1, 1),
			RunE:    func(c *cobra.Command, a []string) error { return runKeytabSet(c.Context(), inv, a[0]) },
		},
		&cobra.Command{
			Use: "list", Short: "list the principals and key versions in the keytab",
			Long: `Lists the principal, version and encryption type of each key in the gateways'
Kerberos keytab. The keys themselves are not shown.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
			Example: "  ashlar export keytab list\n  ashlar export keytab list -json",
			Args:    command.Args(0, 0),
			RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, _ []string) error {
				keys, err := keytabKeys(ctx, s)
				if err != nil {
					return err
				}
				return printKeytab(inv, keys)
			}),
		},
		&cobra.Command{
			Use: "remove", Short: "remove the keytab",
			Long: `Removes the gateways' Kerberos keytab. NFS clients that use Kerberos lose access
immediately.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
			Example: "  ashlar export keytab remove\n  ashlar --cluster ./try/client.toml export keytab remove",
			Args:    command.Args(0, 0),
			RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, _ []string) error {
				err := admin.RemoveKeytab(ctx, s)
				if err == nil {
					err = s.AwaitExports(ctx)
				}
				if err == nil {
					inv.Sayf("removed the keytab; the gateways no longer accept Kerberos tickets")
				}
				return err
			}),
		})
}

func runKeytabSet(ctx context.Context, inv *command.Invocation, file string) error {
	b, err := readFile(inv, file, krb5.KeytabMax)
	if err != nil {
		return err
	}
	keytab, err := krb5.ParseKeytab(b, krb5.NFSService)
	if err != nil {
		return cmderr.Hintf(ashlar.E("read keytab", ashlar.Invalid, file, err), "create a keytab with `ktadd -k FILE nfs/HOST` in kadmin, and check it with `klist -ke FILE`")
	}
	if b, err = keytab.Bytes(); err != nil {
		return err
	}
	return inv.Admin(func(s *admin.Conn) error {
		secret, err := s.Secret(ctx)
		if err != nil {
			return err
		}
		if err := admin.SetKeytab(ctx, s, secret, b); err != nil {
			return err
		}
		if err := s.AwaitExports(ctx); err != nil {
			return err
		}
		return printKeytab(inv, keytab.Keys())
	})
}

// keytabKeys lists the keys that gateways have.
func keytabKeys(ctx context.Context, s *admin.Conn) ([]krb5.Key, error) {
	secret, err := s.Secret(ctx)
	if err != nil {
		return nil, err
	}
	b, err := admin.ReadKeytab(ctx, s, secret)
	if b == nil {
		return nil, err
	}
	keytab, err := krb5.ParseKeytab(b, krb5.NFSService)
	if err != nil {
		return nil, err
	}
	return keytab.Keys(), nil
}

func printKeytab(inv *command.Invocation, keys []krb5.Key) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, append([]krb5.Key{}, keys...))
	}
	t := table.New("principal", "version", "encryption")
	for _, k := range keys {
		t.Add(k.Principal, k.Version, k.Encryption)
	}
	inv.PrintTable(t)
	return nil
}

// warnOfNoKeytab prints a warning if exports require Kerberos and the gateways have no keytab.
func warnOfNoKeytab(ctx context.Context, inv *command.Invocation, f *command.Files, exports ...admin.Export) {
	if !slices.ContainsFunc(exports, func(e admin.Export) bool {
		return slices.ContainsFunc(e.Rules, func(r admin.ExportRule) bool { return r.Sec != "" })
	}) {
		return
	}
	if keys, err := keytabKeys(ctx, f.Client.Admin()); err == nil && len(keys) == 0 {
		fmt.Fprintln(inv.Err, "clients cannot mount with Kerberos until you install a keytab with `ashlar export keytab set FILE`")
	}
}

func newPrincipalCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("principal", "map Kerberos principals to user and group IDs",
		`Manages explicit mappings from Kerberos principals to user and group IDs for
NFS. To find the IDs for a principal such as alice@REALM, a gateway tries these
sources in order and uses the first match:

  1. The mapping that you added with "ashlar export principal add".
  2. The account alice on the gateway, with all its groups, if REALM is
     the realm of the keytab.
  3. The account alice@REALM on the gateway.
  4. The --uid and --gid of the export.

An explicit mapping needs no account on the gateways. A name with a slash skips
steps 2 and 3.`,
		`  ashlar export principal add alice@EXAMPLE.COM 2001:100,27,44
  ashlar export principal list`,
		&cobra.Command{
			Use: "add PRINCIPAL UID:GID[,GID...]", Short: "add the mapping of a principal",
			Long: `Maps a Kerberos principal to a user ID and one or more group IDs. The first GID
is the primary group. The mapping applies immediately on all gateways. The
--squash setting of an export applies to this user as to any other.

` +
				exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
			Example: "  ashlar export principal add alice@EXAMPLE.COM 2001:100,27,44\n  ashlar export principal add host/backup.example.com@EXAMPLE.COM 0:0",
			Args:    command.Args(2, 2), ValidArgsFunction: CompletePrincipals(inv),
			RunE: func(c *cobra.Command, a []string) error { return putPrincipal(c.Context(), inv, a[0], a[1], false) },
		},
		inv.WithForceFlag(&cobra.Command{
			Use: "set PRINCIPAL UID:GID[,GID...]", Short: "change the mapping of a principal",
			Long: `Replaces the IDs of a mapped principal. Another user ID or an additional group
needs --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
			Example: "  ashlar export principal set alice@EXAMPLE.COM 2001:100\n  ashlar export principal set alice@EXAMPLE.COM 2001:100,27 --force",
			Args:    command.Args(2, 2), ValidArgsFunction: CompletePrincipals(inv),
			RunE: func(c *cobra.Command, a []string) error { return putPrincipal(c.Context(), inv, a[0], a[1], true) },
		}),
		&cobra.Command{
			Use: "list", Short: "list the mappings of principals",
			Long: `Lists the explicit mappings of Kerberos principals.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
			Example: "  ashlar export principal list\n  ashlar export principal list -json",
			Args:    command.Args(0, 0),
			RunE:    func(c *cobra.Command, _ []string) error { return runPrincipalList(c.Context(), inv) },
		},
		&cobra.Command{
			Use: "remove PRINCIPAL", Short: "remove the mapping of a principal",
			Long: `Removes the explicit mapping of a Kerberos principal. Unless its name has a
slash, the gateways then search their own accounts.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
			Example: "  ashlar export principal remove alice@EXAMPLE.COM\n  ashlar export principal remove host/backup.example.com@EXAMPLE.COM",
			Args:    command.Args(1, 1), ValidArgsFunction: CompletePrincipals(inv),
			RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
				err := admin.RemovePrincipal(ctx, s, a[0])
				if err == nil {
					err = s.AwaitExports(ctx)
				}
				if errors.Is(err, ashlar.NotExist) {
					return cmderr.Hintf(err, "run `ashlar export principal list` to see the mappings")
				}
				if err == nil {
					inv.Sayf("removed the mapping of %s", a[0])
				}
				return err
			}),
		})
}

// putPrincipal adds a mapping, or with change replaces one.
func putPrincipal(ctx context.Context, inv *command.Invocation, name, who string, change bool) error {
	uid, gids, _ := strings.Cut(who, ":")
	var ids []uint32
	for _, s := range append([]string{uid}, strings.Split(gids, ",")...) {
		n, err := strconv.ParseUint(s, 10, 32)
		if err != nil {
			return cmderr.Usagef("invalid IDs %q: give numbers as UID:GID[,GID...], such as 2001:100,27", who)
		}
		ids = append(ids, uint32(n))
	}
	want := admin.Principal{Name: name, UID: ids[0], GID: ids[1], Groups: ids[2:]}
	check := func(was, _ []admin.Principal) error {
		switch i := slices.IndexFunc(was, func(p admin.Principal) bool { return p.Name == name }); {
		case i >= 0 && change:
			return inv.Confirm(weakening.Principal(&was[i], &want))
		case i >= 0:
			return command.ExistsError("principal "+name, nil, "export principal set "+command.ShellQuoted(name))
		case change:
			return cmderr.Hintf(ashlar.E("principal", ashlar.NotExist, name, nil), "add the mapping with `ashlar export principal add`")
		}
		return nil
	}
	return inv.Admin(func(s *admin.Conn) error {
		err := admin.PutPrincipal(ctx, command.CheckedStore(s, admin.ReadPrincipals, check), want)
		if err == nil {
			err = s.AwaitExports(ctx)
		}
		if err == nil {
			inv.Sayf("%s is mapped to %s", name, who)
		}
		return err
	})
}

func runPrincipalList(ctx context.Context, inv *command.Invocation) error {
	return inv.Admin(func(s *admin.Conn) error {
		all, err := admin.ReadPrincipals(ctx, s)
		if err != nil {
			return err
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, all)
		}
		t := table.New("principal", "user", "group", "other groups")
		for _, p := range all {
			t.Add(p.Name, p.UID, p.GID, strings.Trim(fmt.Sprint(p.Groups), "[]"))
		}
		inv.PrintTable(t)
		return nil
	})
}

// CompletePrincipals offers the mapped Kerberos principals.
func CompletePrincipals(inv *command.Invocation) cobra.CompletionFunc {
	return inv.CompleteFirst(func(ctx context.Context, conn *admin.Conn) (names []string, err error) {
		all, err := admin.ReadPrincipals(ctx, conn)
		for _, p := range all {
			names = append(names, p.Name)
		}
		return names, err
	})
}
