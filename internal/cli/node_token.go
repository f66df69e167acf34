package cli

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
)

func newNodeTokenCmd(g *global) *cobra.Command {
	var valid time.Duration
	c := &cobra.Command{
		Use: "token", Short: "make a token by which one node joins",
		Long: `Prints a token for "ashlar install --join" on a new machine. It works once, and
makes that machine a node, which may do everything: keep it to yourself.

The first master that answers makes it, also while it still waits for the
others. A token is over when that master restarts.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar node token
  ashlar node token | ssh n2 ashlar install --name n2 --disk /srv/ashlar --join -`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				token, err := a.JoinToken(c.Context(), valid)
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, map[string]any{"token": token, "valid_seconds": valid.Seconds()})
				}
				g.sayf("%s", token)
				return nil
			})
		},
	}
	c.Flags().DurationVar(&valid, "valid", time.Hour, "how long it is good, up to 168h")
	return c
}

// tokenTextMax is the most that is read of a token.
const tokenTextMax = 16 << 10

// guest takes a token, from standard input for "-".
func (g *global) guest(ctx context.Context, token string) (*enrol.Guest, error) {
	if token == "-" {
		b, err := io.ReadAll(io.LimitReader(g.In, tokenTextMax))
		if err != nil {
			return nil, err
		}
		token = string(b)
	}
	guest, err := enrol.NewGuest(ctx, token)
	if err != nil && ashlar.KindOf(err).Retryable() {
		return nil, hintf(err, "the master that made the token has to run and be reached from here, and the masters need a leader once they have had one")
	}
	return guest, anotherToken(err)
}

func anotherToken(err error) error { return hintf(err, "`ashlar node token` on a node makes another") }

func newNodeJoinCmd(g *global) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "join TOKEN", Short: "give the node of this machine a new certificate",
		Long: `Is for a node that is installed and is not let in: its certificate was revoked
or lost, or it was put back from an image that has none. Its data stays. TOKEN
is from "ashlar node token" on another node; - reads it from standard input.

A new machine joins by "ashlar install --join TOKEN".

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  systemctl stop ashlar
  ashlar node join ashlar1-...
  systemctl start ashlar`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			s, err := config.LoadServe(file, config.FromEnv(os.LookupEnv)...)
			if err != nil {
				return err
			}
			guest, err := g.guest(c.Context(), a[0])
			if err != nil {
				return err
			}
			if guest.Cluster != s.Cluster {
				return usagef("the token is of cluster %v, %s of cluster %v", guest.Cluster, file, s.Cluster)
			}
			if _, err := guest.Join(c.Context(), s.Name, config.TrustFile(s.Data)); err != nil {
				return anotherToken(err)
			}
			if g.json {
				return printJSON(g.Out, map[string]string{"name": s.Name, "cluster": s.Cluster.String()})
			}
			g.sayf("%s is let in from its next start", s.Name)
			return nil
		},
	}
	c.Flags().StringVar(&file, "config", config.DefaultServeFile, "the node's configuration file")
	return c
}
