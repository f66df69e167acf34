package clustercmd

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newNodeTokenCmd(inv *command.Invocation) *cobra.Command {
	var valid time.Duration
	c := &cobra.Command{
		Use: "token", Short: "create a join token for a new node",
		Long: `Prints a token with which one new machine can join the cluster. Pass the token
to "ashlar install --join" on that machine. The token works once. Keep it
secret, because a node has full access to the cluster.

The node on this machine issues the token, or else the first master that
responds. The token becomes invalid if that node restarts. While the cluster has
no leader, create the token as root on a node that has kept its data directory.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar node token
  ashlar node token | ssh n2 ashlar install --name n2 --disk /srv/ashlar --join -`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			token, err := a.JoinToken(ctx, valid)
			if err != nil {
				return err
			}
			return inv.PrintResult(map[string]any{"token": token, "valid_seconds": valid.Seconds()}, "%s", token)
		}),
	}
	c.Flags().DurationVar(&valid, "valid", time.Hour, "how long the token is valid, at most 168h")
	return c
}

// tokenTextMax is the most that is read of a token.
const tokenTextMax = 16 << 10

// ReadToken takes a token, from standard input for "-".
func ReadToken(ctx context.Context, inv *command.Invocation, token string) (*enrol.Joiner, error) {
	if token == "-" {
		b, err := io.ReadAll(io.LimitReader(inv.In, tokenTextMax))
		if err != nil {
			return nil, err
		}
		token = string(b)
	}
	joiner, err := enrol.NewJoiner(ctx, token)
	if err != nil && ashlar.KindOf(err).Retryable() {
		return nil, cmderr.Hintf(err, "check that the node that issued the token is running and reachable from this machine")
	}
	return joiner, anotherToken(err)
}

func anotherToken(err error) error {
	return cmderr.Hintf(err, "run `ashlar node token` on an existing node to get a new token")
}

func newNodeJoinCmd(inv *command.Invocation) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "join TOKEN", Short: "get a new certificate for the node on this machine",
		Long: `Gets a new certificate for an installed node that can no longer authenticate.
Use it if the node's certificate was revoked or lost, or if you restored the
node from a backup that has no certificate. The node keeps its data.

Stop the node first. Create TOKEN with "ashlar node token" on another node. Use
- to read the token from standard input.

To add a new machine, use "ashlar install --join TOKEN" instead.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  systemctl stop ashlar
  ashlar node join ashlar1-...
  systemctl start ashlar`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			s, err := config.LoadServe(file, config.FromEnv(os.LookupEnv)...)
			if err != nil {
				return err
			}
			if err := encryption.ThisMachine().CheckUnlocked(s.Data); err != nil {
				return err
			}
			joiner, err := ReadToken(c.Context(), inv, a[0])
			if err != nil {
				return err
			}
			if joiner.Cluster != s.Cluster {
				return cmderr.Usagef("the token is for cluster %v, but %s belongs to cluster %v", joiner.Cluster, file, s.Cluster)
			}
			if _, err := joiner.Join(c.Context(), s.Name, config.TrustFile(s.Data)); errors.Is(err, ashlar.Exist) {
				return cmderr.Hintf(err, "stop node %s, and run this command again with the same token; if this is another machine, give it another name in %s", s.Name, file)
			} else if err != nil {
				return anotherToken(err)
			}
			return inv.PrintResult(map[string]string{"name": s.Name, "cluster": s.Cluster.String()}, "%s has a new certificate, which it uses from its next start", s.Name)
		},
	}
	c.Flags().StringVar(&file, "config", config.DefaultServeFile, "path of the node's configuration file")
	return c
}
