package iscsicmd

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/units"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// tgtCluster is the cluster as the commands of tgt see it.
type tgtCluster struct{ Targets }

func (c tgtCluster) Cluster() ashlar.ClusterID { return c.Client.Cluster() }

func (c tgtCluster) Sessions(ctx context.Context) ([]report.TargetSession, error) {
	return c.TargetSessions(ctx)
}

func (c tgtCluster) EndSession(ctx context.Context, s report.TargetSession, connection uint16, all bool) error {
	return c.EndTargetSession(ctx, s, connection, all)
}

func (c tgtCluster) Medium(ctx context.Context, source string) (tgtadm.Medium, error) {
	i, err := c.Client.SourceInfo(ctx, source)
	if err != nil {
		return tgtadm.Medium{}, err
	}
	return tgtadm.Medium{Size: i.Size, BlockSize: i.BlockSize, UUID: i.UUID}, nil
}

func (c tgtCluster) Unit(ctx context.Context, key string) (tgtadm.UnitState, error) {
	s, _, err := units.State(ctx, c.Conn, key)
	if err != nil {
		return tgtadm.UnitState{}, err
	}
	return tgtadm.UnitState{Prevented: len(s.Prevented) > 0, Protected: s.Mode&scsi.ModeWriteProtect != 0}, nil
}

func (c tgtCluster) Portals(ctx context.Context) ([]tgtadm.Portal, error) {
	all, err := admin.Gateways(ctx, c.Conn)
	var out []tgtadm.Portal
	for _, g := range all {
		for _, addr := range PortalsOf(&g) {
			if !g.Away {
				out = append(out, tgtadm.Portal{Addr: addr, Tag: g.Port})
			}
		}
	}
	return out, err
}

// portals lists the addresses that gateways listen at.
func (c Targets) portals(ctx context.Context) ([]string, error) {
	all, err := tgtCluster{c}.Portals(ctx)
	var out []string
	for _, p := range all {
		out = append(out, p.Addr)
	}
	return out, err
}

// tgtNames are the programs of tgt that ashlar can be called as.
var tgtNames = map[string]func(context.Context, []string, tgtadm.Stdio, func(context.Context) (tgtadm.Cluster, error)) int{
	"tgtadm": tgtadm.Run, "tgt-admin": tgtadm.RunAdmin,
}

// RunTgt runs a command line of tgt and returns its exit status.
func RunTgt(ctx context.Context, inv *command.Invocation, name string, args []string) int {
	std := tgtadm.Stdio{In: inv.In, Out: inv.Out, Err: inv.Err, Secret: func(prompt string) ([]byte, error) { return inv.ReadSecret("", SecretEnv, prompt) }}
	words := args
	if name == "tgtadm" { // tgt-admin has its secrets from files
		words = tgtadm.WithoutPassword(args, command.Redacted)
	}
	inv.Logged = command.CommandText(append([]string{name}, words...))
	var c *client.Client
	defer func() {
		if c != nil {
			command.CloseClient(c)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, 2*command.CallTimeout)
	defer cancel()
	return tgtNames[name](ctx, args, std, func(ctx context.Context) (tgtadm.Cluster, error) {
		var err error
		if c, err = inv.DialClient(ctx); err != nil {
			if ashlar.KindOf(err) == ashlar.Other {
				err = ashlar.E("connect", ashlar.Unreachable, "", err)
			}
			return nil, err
		}
		s, err := newConfigured(ctx, c)
		return tgtCluster{s}, err
	})
}

// CalledAs returns the program of tgt that a command line is for, by the name
// that ashlar was called by, and its arguments.
func CalledAs(args []string) (name string, rest []string, ok bool) {
	name = filepath.Base(args[0])
	_, ok = tgtNames[name]
	return name, args[1:], ok
}

// NewTgtadm returns `ashlar tgtadm`.
func NewTgtadm(inv *command.Invocation) *cobra.Command {
	return newTgtCmd(inv, "tgtadm", "manage iSCSI targets with tgtadm-compatible options", tgtadm.Help)
}

// NewTgtAdmin returns `ashlar tgt-admin`.
func NewTgtAdmin(inv *command.Invocation) *cobra.Command {
	return newTgtCmd(inv, "tgt-admin", "manage iSCSI targets with tgt-admin-compatible options", tgtadm.AdminHelp)
}

// newTgtCmd makes the command that is a program of tgt.
func newTgtCmd(inv *command.Invocation, name, short, help string) *cobra.Command {
	help, rest, _ := strings.Cut(help, "Examples:\n")
	examples, rest, _ := strings.Cut(rest, "\n\n")
	return &cobra.Command{
		Use: name + " [OPTION]...", Short: short,
		Long: `Manages the cluster's iSCSI targets like tgt's ` + name + `. For existing
scripts, create a link to ashlar that is named ` + name + `.

` + command.Indented(strings.TrimSpace(help+rest)),
		Example:            strings.TrimRight(examples, "\n"),
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, a []string) error {
			a, err := takeCluster(c.Root().PersistentFlags(), a)
			if err != nil {
				return cmderr.Usagef("%v", err)
			}
			if code := RunTgt(c.Context(), inv, name, a); code != 0 {
				return exit.Error{Code: code, Err: command.ErrReported}
			}
			return nil
		},
	}
}

// takeCluster takes --cluster from the front of arguments: cobra leaves also what stands
// before its name to a command that reads its options itself.
func takeCluster(flags *pflag.FlagSet, a []string) (rest []string, err error) {
	for len(a) > 0 && err == nil {
		value, ok := strings.CutPrefix(a[0], "--cluster=")
		switch {
		case ok:
			err, a = flags.Set("cluster", value), a[1:]
		case a[0] == "--cluster" && len(a) > 1:
			err, a = flags.Set("cluster", a[1]), a[2:]
		default:
			return a, nil
		}
	}
	return a, err
}
