package backupcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// editTimeout is how long a command waits until a node starts to protect or delete a backup.
const editTimeout = 40 * time.Second

func newBackupProtectCmd(inv *command.Invocation) *cobra.Command {
	return newBackupEditCmd(inv, &job.Edit{Action: job.Protect}, "keep one backup regardless of the retention",
		"Keeps a backup, and those that it depends on, until you unprotect it.")
}

func newBackupUnprotectCmd(inv *command.Invocation) *cobra.Command {
	return newBackupEditCmd(inv, &job.Edit{Action: job.Unprotect}, "let a protected backup expire",
		"Ends a backup's protection, so that the job's retention applies again.")
}

func newBackupDeleteCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	e := &job.Edit{Action: job.Delete}
	c := newBackupEditCmd(inv, e, "delete one backup from the store",
		"Deletes a backup permanently, unless it is protected, is the newest, or is\nneeded by another backup.")
	c.Example = "  ashlar backup delete nightly 20261226T223000Z-5f1c09ab37de --force\n  ashlar backup delete db 20261201T000000Z-8e02d6c41b7a --dependents --force"
	c.Flags().BoolVar(&e.Dependents, "dependents", false, "also delete the later backups of its chain")
	c.Flags().BoolVar(&force, "force", false, "confirm the deletion")
	edit := c.RunE
	c.RunE = func(c *cobra.Command, a []string) error {
		if !force {
			what := "backup " + ashlar.Printable(a[1])
			if e.Dependents {
				what += " and all later backups of its chain"
			}
			return cmderr.NeedsForce(command.Failf(ashlar.Conflict, "nothing was deleted: %s would be lost permanently", what))
		}
		return edit(c, a)
	}
	return c
}

func newBackupEditCmd(inv *command.Invocation, e *job.Edit, short, long string) *cobra.Command {
	example := "  ashlar backup " + e.Action + " nightly 20261226T223000Z-5f1c09ab37de"
	return &cobra.Command{
		Use: e.Action + " JOB BACKUP", Short: short, Long: long + backupJobExits,
		Example: example + "\n" + example + " -json",
		Args:    command.Args(2, 2), ValidArgsFunction: CompleteBackups(inv),
		RunE: func(c *cobra.Command, a []string) error {
			e.Backup = a[1]
			return inv.Admin(func(conn *admin.Conn) error { return editBackup(c.Context(), inv, conn, a[0], *e) })
		},
	}
}

func editBackup(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, e job.Edit) error {
	j, err := job.RequestEdit(ctx, a, name, e)
	if err != nil {
		return err
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(editTimeout, cancel)
	defer idle.Stop()
	bar, observeRetries := command.NewBar(inv, "waiting for a node", 0, false), retryObserver(inv)
	err = job.AwaitEdit(waiting, a, j, func(s *job.State) {
		if observeRetries(&s.Backup); s.Backup.Running(time.Now()) {
			bar.SetTitle("working on " + s.Backup.Node)
			idle.Reset(editTimeout)
		}
	})
	bar.Done(err)
	switch {
	case err != nil && waiting.Err() != nil && ctx.Err() == nil:
		return cmderr.Hintf(command.Failf(ashlar.Timeout, "cannot %s backup %s now: the nodes of job %s are busy or down", e.Action, e.Backup, name),
			"the request stays pending; see `ashlar backup status %s`", name)
	case err != nil:
		return err
	case inv.JSON:
		return command.PrintJSON(inv.Out, map[string]string{"job": name, "backup": e.Backup, "action": e.Action})
	}
	done := map[string]string{job.Protect: "protected", job.Unprotect: "unprotected", job.Delete: "deleted"}
	inv.Sayf("%s backup %s of job %s", done[e.Action], e.Backup, name)
	return nil
}

// CompleteBackups completes the arguments JOB BACKUP.
func CompleteBackups(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, word string) (ids []string, _ cobra.ShellCompDirective) {
		if len(a) != 1 {
			return CompleteBackupJobs(inv)(c, a, word)
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		_ = inv.Admin(func(conn *admin.Conn) error { // without an answer there is nothing to offer
			_, backups, err := job.Describe(ctx, conn, a[0], time.Now())
			for _, b := range backups {
				ids = append(ids, b.ID)
			}
			return err
		})
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}
