package cli

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newExportClientsCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "clients", Short: "list the machines that use exports",
		Long: `Lists NFS clients: the address that each has mounted, the gateway that serves it, and how many
files it has open and has locks of. One that has unmounted is listed for some minutes more.
ID is its session in "ashlar lock list".

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar export clients
  ashlar export clients -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(s *admin.Conn) error {
				all, err := s.ExportClients(c.Context())
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, all)
				}
				t := table.New("id", "client", "protocol", "address", "gateway", "open", "locked")
				for _, x := range all {
					t.Add(uint64(x.ID), x.From, x.Protocol, x.At, cmp.Or(table.Ref(table.Gateway, x.Gateway), table.Of("-")), x.OpenFiles, x.LockedFiles)
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newExportEvictCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "evict CLIENT", Short: "take the locks and open files of a machine that is gone",
		Long: `Takes away all locks and open files of a client, named by its address or its ID. Those of
NFS 4 go by themselves a minute after it fell silent; those of NFS 3 only when it starts again.

Be sure that the machine is down. If it is not, its programs that held locks get I/O errors
(NFS 4), or go on as if they had them still (NFS 3).

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar export evict 10.0.0.9
  ashlar export evict 17       # only at one of the addresses that it has mounted`,
		Args: args(1, 1), ValidArgsFunction: g.completeExportClients,
		RunE: func(c *cobra.Command, a []string) error { return runExportEvict(c.Context(), g, a[0]) },
	}
}

func runExportEvict(ctx context.Context, g *global, arg string) error {
	from, notAddress := netip.ParseAddr(arg)
	id, notID := strconv.ParseUint(arg, 10, 64)
	if notAddress != nil && notID != nil {
		return usagef("%q is neither an address nor an ID: `ashlar export clients` shows both", arg)
	}
	return g.admin(func(s *admin.Conn) error {
		all, err := s.ExportClients(ctx)
		if err != nil {
			return err
		}
		all = slices.DeleteFunc(all, func(x admin.ExportClient) bool { return uint64(x.ID) != id && x.From != from.Unmap().String() })
		if len(all) == 0 {
			return hintf(ashlar.E("evict", ashlar.NotExist, "client "+arg, nil), "`ashlar export clients` shows the clients there are")
		}
		for _, x := range all {
			if err := s.EvictExportClient(ctx, x.ID); err != nil {
				return err
			}
			g.sayf("%s (%s at %s) is evicted; files that it had open: %d, locked: %d", x.From, x.Protocol, x.At, x.OpenFiles, x.LockedFiles)
		}
		if g.json {
			return printJSON(g.Out, all)
		}
		return nil
	})
}

// completeExportClients offers their addresses.
func (g *global) completeExportClients(c *cobra.Command, a []string, _ string) (out []string, _ cobra.ShellCompDirective) {
	if len(a) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	_ = g.admin(func(s *admin.Conn) error { // without an answer there is nothing to offer
		all, err := s.ExportClients(ctx)
		for _, x := range all {
			out = append(out, x.From)
		}
		return err
	})
	slices.Sort(out)
	return slices.Compact(out), cobra.ShellCompDirectiveNoFileComp
}
