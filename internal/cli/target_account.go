package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// secretEnv is where a secret may be besides a file and standard input.
const secretEnv = "ASHLAR_TARGET_SECRET"

func newTargetAccountCmd(g *global) *cobra.Command {
	return newNoun("account", "names and secrets that initiators and targets prove to know (CHAP)",
		`An account that is bound to a target is one an initiator has to prove it knows;
with --outgoing the target proves it to initiators that ask (mutual CHAP). Without
a target it is for discovery.

Secrets are never given as arguments, which everybody on a machine can read. They
come from --secret-file, from ASHLAR_TARGET_SECRET, or from the terminal or standard
input; they are kept encrypted and never shown again.`,
		`  ashlar target account add host1 --secret-file /root/host1.secret
  ashlar target account bind host1 iqn.2026-01.com.example:disk1`,
		newTargetAccountAddCmd(g, "add", "add an account", false), newTargetAccountAddCmd(g, "set", "change the secret of an account", true),
		newTargetAccountListCmd(g),
		newTargetAccountBindCmd(g, "bind", "have an account be asked for, or proven", (*admin.Targets).Bind),
		newTargetAccountBindCmd(g, "unbind", "no longer ask for an account, or prove it", (*admin.Targets).Unbind),
		newTargetAccountDeleteCmd(g))
}

func newTargetAccountAddCmd(g *global, verb, short string, replace bool) *cobra.Command {
	file := ""
	c := &cobra.Command{
		Use: verb + " NAME", Short: short,
		Long: `Reads the secret from --secret-file, from ASHLAR_TARGET_SECRET, or from the terminal
or standard input. It should have 12 to 16 characters: fewer can be guessed from a
login that was overheard, and some initiators take no more.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar target account " + verb + " host1 --secret-file /root/host1.secret\n  openssl rand -hex 8 | tee host1.secret | ashlar target account " + verb + " host1",
		Args:    args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			secret, err := g.readSecret(file, secretEnv, "secret of "+a[0])
			if err != nil {
				return err
			}
			if len(secret) > 0 && len(secret) < admin.AccountSecretGood {
				fmt.Fprintf(g.Err, "ashlar: a secret of fewer than %d characters can be guessed from a login that was overheard\n", admin.AccountSecretGood)
			}
			err = g.changeTargets(c.Context(), "account "+a[0]+" is kept", func(all *admin.Targets) error {
				return all.AddAccount(a[0], secret, replace)
			})
			if errors.Is(err, ashlar.Exist) {
				return hintf(err, "`ashlar target account set %s` changes its secret", a[0])
			}
			return err
		},
	}
	c.Flags().StringVar(&file, "secret-file", "", "file with the secret")
	return c
}

func newTargetAccountListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list accounts and what they are bound to",
		Long: "Lists the accounts, without their secrets.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar target account list
  ashlar target account list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.onTargets(c.Context(), func(ctx context.Context, s configured) error {
				all, err := s.Read(ctx)
				if err != nil {
					return err
				}
				type entry struct {
					Name  string   `json:"name"`
					Bound []string `json:"bound"`
				}
				entries := []entry{}
				t := table.New("account", "bound to")
				for _, a := range all.Accounts {
					e := entry{a.Name, append([]string{}, all.AccountUses(a.Name)...)}
					entries = append(entries, e)
					t.Add(e.Name, strings.Join(e.Bound, ", "))
				}
				if g.json {
					return printJSON(g.Out, entries)
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newTargetAccountBindCmd(g *global, verb, short string, change func(*admin.Targets, *admin.Target, string, bool) error) *cobra.Command {
	outgoing := false
	c := &cobra.Command{
		Use: verb + " NAME [TARGET]", Short: short,
		Long: `With --outgoing it is the account that the target proves to initiators. Without a
target it is that of discovery. Logins after this one are concerned.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar target account " + verb + " host1 iqn.2026-01.com.example:disk1\n  ashlar target account " + verb + " san 1 --outgoing",
		Args:    args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			where := "discovery"
			if len(a) > 1 {
				where = a[1]
			}
			open, shared := false, ""
			err := g.changeTargets(c.Context(), fmt.Sprintf("account %s: %s %s", a[0], verb, where), func(all *admin.Targets) error {
				var t *admin.Target
				if len(a) > 1 {
					var err error
					if t, err = all.Find(a[1]); err != nil {
						return err
					}
				}
				err := change(all, t, a[0], outgoing)
				open, shared = t != nil && len(t.Accounts) == 0, all.SharedSecret(t)
				return err
			})
			if err == nil && shared != "" {
				fmt.Fprintf(g.Err, "ashlar: what %s proves has the secret of %s: an initiator that has it prove itself is refused\n", where, shared)
			}
			if err == nil && open && !outgoing {
				g.sayf("%s asks nobody for an account now", where)
			}
			return err
		},
	}
	c.Flags().BoolVar(&outgoing, "outgoing", false, "the account that the target proves")
	return c
}

func newTargetAccountDeleteCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "delete an account that is bound to nothing",
		Long: `Deletes an account. It is refused while the account is bound: a target that asks
for no other would let everybody in.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target account delete host1
  ashlar target account unbind host1 1 && ashlar target account delete host1`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return g.changeTargets(c.Context(), "account "+a[0]+" is deleted", func(all *admin.Targets) error {
				if uses := all.AccountUses(a[0]); len(uses) > 0 {
					return hintf(ashlar.E("delete account", ashlar.Busy, a[0], errors.New("it is bound to "+strings.Join(uses, ", "))),
						"`ashlar target account unbind %s TARGET` first", a[0])
				}
				return all.RemoveAccount(a[0])
			})
		},
	}
}
