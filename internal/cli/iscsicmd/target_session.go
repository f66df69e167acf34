package iscsicmd

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

func newTargetSessionCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("session", "list and close iSCSI sessions",
		`Lists and closes iSCSI sessions. A session is one login of an initiator to a
target. An initiator with multipath has one session for each path.`,
		`  ashlar target session list
  ashlar target session close iqn.2026-01.com.example:disk1 3`,
		newTargetSessionListCmd(inv), newTargetSessionCloseCmd(inv))
}

func newTargetSessionListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list [TARGET]", Short: "list the iSCSI sessions",
		Long: `Lists the iSCSI sessions of all targets, or of one target, on the reachable
gateways. It shows the initiator, the login time, and the amount of data read
and written.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target session list
  ashlar target session list 1 -json`,
		Args: command.Args(0, 1), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				in, err := sessionsOf(ctx, s, a)
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, in)
				}
				PrintSessions(inv, in)
				return nil
			})
		},
	}
}

// sessionsOf lists the iSCSI sessions of a target, or with no name of all.
func sessionsOf(ctx context.Context, s Targets, name []string) ([]report.TargetSession, error) {
	out := []report.TargetSession{}
	all, err := s.TargetSessions(ctx)
	if err != nil || len(name) == 0 {
		return append(out, all...), err
	}
	conf, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	t, err := conf.Find(name[0])
	if err != nil {
		return nil, err
	}
	for _, o := range all {
		if o.Target == t.Name {
			out = append(out, o)
		}
	}
	return out, nil
}

// PrintSessions prints the table of iSCSI sessions.
func PrintSessions(inv *command.Invocation, in []report.TargetSession) {
	t := table.New("session", "target", "initiator", "from", "since", "read", "written", "portal")
	for _, s := range in {
		from, to, read, written := "", "", uint64(0), uint64(0)
		for _, c := range s.Connections {
			from, to = c.From, c.To
		}
		for _, u := range s.Units {
			read, written = read+u.ReadBytes, written+u.WriteBytes
		}
		t.Add(s.ID, table.Ref(table.Target, s.Target), s.Initiator, from, time.Unix(0, s.Since).Format(time.DateTime), table.Size(read), table.Size(written), to)
	}
	inv.PrintTable(t)
}

func newTargetSessionCloseCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "close TARGET SESSION", Short: "close an iSCSI session",
		Long: `Closes the connections of an iSCSI session. SESSION is the number that "ashlar
target session list" shows.

Most initiators log in again immediately. To keep an initiator out, remove its
rule with "ashlar target acl deny".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target session close iqn.2026-01.com.example:disk1 3
  ashlar target session close 1 3`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			id, err := strconv.ParseUint(a[1], 10, 16)
			if err != nil {
				return cmderr.Usagef("invalid session %q: give its number from `ashlar target session list`", a[1])
			}
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				in, err := sessionsOf(ctx, s, a[:1])
				if err != nil {
					return err
				}
				err = ashlar.E("close", ashlar.NotExist, "iSCSI session "+a[1], nil)
				for _, o := range in {
					if uint64(o.ID) == id {
						err = nil
						if e := s.EndTargetSession(ctx, o, 0, true); e != nil {
							return e
						}
					}
				}
				if errors.Is(err, ashlar.NotExist) {
					return cmderr.Hintf(err, "run `ashlar target session list` to see the sessions")
				}
				inv.Sayf("closed iSCSI session %d", id)
				return nil
			})
		},
	}
}
