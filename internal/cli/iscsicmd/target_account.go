package iscsicmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// SecretEnv is where a secret may be besides a file and standard input.
const SecretEnv = "ASHLAR_TARGET_SECRET"

func newTargetAccountCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("account", "manage CHAP accounts for iSCSI authentication",
		`Manages CHAP accounts.

You cannot pass a secret as an argument, because other users of the machine
could see it. The cluster stores it encrypted. "ashlar config export --secrets"
shows it.`,
		`  ashlar target account add host1 --secret-file /root/host1.secret
  ashlar target account bind host1 iqn.2026-01.com.example:disk1`,
		newTargetAccountAddCmd(inv, "add", "add a CHAP account",
			`Adds a CHAP account for iSCSI authentication. The account has no effect until
you bind it with "ashlar target account bind".`,
			false), newTargetAccountAddCmd(inv, "set", "change the secret of a CHAP account",
			`Replaces the secret of an existing CHAP account. Configure the new secret on the
initiators too, because they need it for their next login.`,
			true),
		newTargetAccountListCmd(inv),
		newTargetAccountBindCmd(inv, "bind", "require a CHAP account for a target or for discovery",
			`Binds the CHAP account NAME to a target. Initiators must then authenticate with
this account, or with another bound account, to log in.`,
			(*admin.Targets).Bind),
		inv.WithForceFlag(newTargetAccountBindCmd(inv, "unbind", "stop using a CHAP account for a target or for discovery",
			`Unbinds the CHAP account NAME from a target. If you unbind the last incoming
account, the target no longer requires CHAP authentication. That needs --force,
and so does unbinding the outgoing account.`,
			(*admin.Targets).Unbind)),
		newTargetAccountDeleteCmd(inv))
}

func newTargetAccountAddCmd(inv *command.Invocation, verb, short, long string, replace bool) *cobra.Command {
	file := ""
	c := &cobra.Command{
		Use: verb + " NAME", Short: short,
		Long: long + "\n\n" + `The secret is read from --secret-file, from the environment variable
ASHLAR_TARGET_SECRET, or from the terminal or standard input. Use 12 to 16
characters. An attacker who captures a login can guess a shorter secret, and
some initiators do not accept a longer one.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar target account " + verb + " host1 --secret-file /root/host1.secret\n  openssl rand -hex 8 | tee host1.secret | ashlar target account " + verb + " host1",
		Args:    command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			secret, err := inv.ReadSecret(file, SecretEnv, "CHAP secret for "+a[0])
			if err != nil {
				return err
			}
			if len(secret) > 0 && len(secret) < admin.AccountSecretGood {
				fmt.Fprintf(inv.Err, "ashlar: warning: a secret of fewer than %d characters can be guessed by an attacker who captures a login\n", admin.AccountSecretGood)
			}
			err = changeTargets(c.Context(), inv, "saved account "+a[0], func(all *admin.Targets) error {
				if old, err := all.Secret(a[0]); err == nil && bytes.Equal(old, secret) {
					return nil
				}
				return all.AddAccount(a[0], secret, replace)
			})
			if errors.Is(err, ashlar.Exist) {
				return cmderr.Hintf(err, "to change the secret of the existing account, run `ashlar target account set %s`", a[0])
			}
			return err
		},
	}
	c.Flags().StringVar(&file, "secret-file", "", "read the secret from this file")
	return c
}

func newTargetAccountListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the CHAP accounts",
		Long: `Lists the CHAP accounts and the targets to which each is bound. Secrets are not
shown.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar target account list
  ashlar target account list -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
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
				if inv.JSON {
					return command.PrintJSON(inv.Out, entries)
				}
				inv.PrintTable(t)
				return nil
			})
		},
	}
}

func newTargetAccountBindCmd(inv *command.Invocation, verb, short, long string, change func(*admin.Targets, *admin.Target, string, bool) error) *cobra.Command {
	outgoing := false
	c := &cobra.Command{
		Use: verb + " NAME [TARGET]", Short: short,
		Long: long + "\n\n" + `If you omit TARGET, the command applies to discovery sessions. With --outgoing,
NAME is the account that the target uses to authenticate itself to initiators
(mutual CHAP). Only new logins are affected.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar target account " + verb + " host1 iqn.2026-01.com.example:disk1\n  ashlar target account " + verb + " san 1 --outgoing",
		Args:    command.Args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			where := "discovery"
			if len(a) > 1 {
				where = a[1]
			}
			done := fmt.Sprintf("bound account %s to %s", a[0], where)
			if verb == "unbind" {
				done = fmt.Sprintf("unbound account %s from %s", a[0], where)
			}
			open, shared := false, ""
			edit := func(all *admin.Targets) error {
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
			}
			err := OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error { return s.granting().Change(ctx, edit) })
			if err == nil {
				inv.Sayf("%s", done)
			}
			if err == nil && shared != "" {
				fmt.Fprintf(inv.Err, "ashlar: warning: the outgoing account of %s has the same secret as account %s, so logins with mutual CHAP will be rejected: use different secrets\n", where, shared)
			}
			if err == nil && open && !outgoing {
				inv.Sayf("target %s no longer requires CHAP authentication", where)
			}
			return err
		},
	}
	c.Flags().BoolVar(&outgoing, "outgoing", false, "apply to the account that authenticates the target to initiators (mutual CHAP)")
	return c
}

func newTargetAccountDeleteCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "delete a CHAP account",
		Long: `Deletes a CHAP account. You must unbind the account from all targets and from
discovery first, so that none loses its authentication by accident.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target account delete host1
  ashlar target account unbind host1 1 --force && ashlar target account delete host1`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return changeTargets(c.Context(), inv, "deleted account "+a[0], func(all *admin.Targets) error {
				if uses := all.AccountUses(a[0]); len(uses) > 0 {
					return cmderr.Hintf(command.Failf(ashlar.Busy, "cannot delete account %s: it is still bound to %s", a[0], strings.Join(uses, ", ")),
						"run `ashlar target account unbind %s TARGET --force` first", a[0])
				}
				return all.RemoveAccount(a[0])
			})
		},
	}
}
