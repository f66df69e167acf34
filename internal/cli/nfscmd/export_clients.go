package nfscmd

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newExportClientsCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "clients", Short: "list the NFS clients",
		Long: `Lists each NFS client with the server address that it has mounted, its gateway,
and its numbers of open, locked and delegated files. A client remains in the
list for up to three minutes after its last request, or longer if it holds locks
or open files.

ID is the client's session number, as in "ashlar lock list".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar export clients
  ashlar export clients -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, _ []string) error {
			all, err := s.ExportClients(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			t := table.New("id", "client", "protocol", "address", "gateway", "open", "locked", "delegated", "lease")
			for _, x := range all {
				t.Add(uint64(x.ID), x.From, x.Protocol, x.At, cmp.Or(table.Ref(table.Gateway, x.Gateway), table.Of("-")), x.OpenFiles, x.LockedFiles, x.Delegations, leaseOf(x))
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

// leaseOf returns the state of a client's lease. NFS 3 has no leases.
func leaseOf(x admin.ExportClient) string {
	switch {
	case x.Protocol == "nfs3":
		return "-"
	case x.LeaseExpired.IsZero():
		return "valid"
	}
	return "expired"
}

func newExportEvictCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "evict CLIENT", Short: "release the locks and open files of a failed NFS client",
		Long: `Releases all locks and open files of an NFS client. CLIENT is an IP address, or
an ID from "ashlar export clients". An address selects all sessions of the
machine, and an ID selects one.

Use this command when a client has failed and other clients wait for its locks.
About a minute after an NFSv4 client stops responding, its locks are released
automatically as soon as another client needs one of them. NFSv3 locks remain
until the client restarts.

Make sure that the machine is really down. If it is still running, its programs
that held locks get I/O errors (NFSv4), or continue as if they still held the
locks (NFSv3).

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar export evict 10.0.0.9
  ashlar export evict 17       # only the session with ID 17`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteExportClients(inv),
		RunE: func(c *cobra.Command, a []string) error { return runExportEvict(c.Context(), inv, a[0]) },
	}
}

func runExportEvict(ctx context.Context, inv *command.Invocation, arg string) error {
	from, notAddress := netip.ParseAddr(arg)
	id, notID := strconv.ParseUint(arg, 10, 64)
	if notAddress != nil && notID != nil {
		return cmderr.Usagef("%q is neither an IP address nor a client ID; run `ashlar export clients` to see both", arg)
	}
	return inv.Admin(func(s *admin.Conn) error {
		all, err := s.ExportClients(ctx)
		if err != nil {
			return err
		}
		all = slices.DeleteFunc(all, func(x admin.ExportClient) bool { return uint64(x.ID) != id && x.From != from.Unmap().String() })
		if len(all) == 0 {
			return cmderr.Hintf(command.Failf(ashlar.NotExist, "cannot evict %s: no NFS client has this address or ID", arg), "run `ashlar export clients` to see the NFS clients")
		}
		for _, x := range all {
			if err := s.EvictExportClient(ctx, x.ID); err != nil {
				return err
			}
			inv.Sayf("evicted %s (%s at %s); open files: %d, locked files: %d", x.From, x.Protocol, x.At, x.OpenFiles, x.LockedFiles)
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, all)
		}
		return nil
	})
}

// CompleteExportClients offers the addresses of the NFS clients.
func CompleteExportClients(inv *command.Invocation) cobra.CompletionFunc {
	return inv.CompleteFirst(func(ctx context.Context, conn *admin.Conn) (names []string, err error) {
		all, err := conn.ExportClients(ctx)
		for _, x := range all {
			names = append(names, x.From)
		}
		slices.Sort(names)
		return slices.Compact(names), err
	})
}
