package snapshotcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newVolumeSnapshotRollbackCmd(inv *command.Invocation) *cobra.Command {
	var force, bucketSettings bool
	var saveAs string
	c := &cobra.Command{
		Use: "rollback VOLUME@NAME", Short: "return a whole volume to a snapshot",
		Long: `Returns all files of a volume to their state in a snapshot. Without --force,
the command changes nothing. It first takes a snapshot of the current state, so
you can undo the rollback. All other snapshots are kept. Quotas keep their
limits, but a directory that the rollback removes loses its quota. Owners, modes
and ACLs return too, so a file that you have made private since can become
readable again.

Stop the programs that use the volume first. Mounts stay connected, but their
file operations wait during the rollback, and open files change under the
programs. Once the rollback has begun, the cluster completes it even if you
interrupt the command. Locked S3 objects are never removed.

If the rollback would turn on a bucket's public read, weaken its public access
block, change its policy, turn off versioning, or bring back ACLs or other
lifecycle rules, it names these changes and needs --bucket-settings.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot rollback main@before-upgrade --force
  ashlar snapshot rollback main@monday --save-as broken --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteVolumeSnapshots(inv),
		RunE: func(c *cobra.Command, a []string) error {
			warnOfTimeAsName(inv, saveAs)
			return onSnapshot(c.Context(), inv, a[0], "image snapshot rollback", func(v *client.Volume, s client.VolumeSnapshot) error {
				risks, err := rollbackRisks(c.Context(), inv, s)
				if err = cmp.Or(err, confirmRollback(c.Context(), inv, s, risks, force, bucketSettings)); err != nil {
					return err
				}
				quotas, err := v.Quotas()
				if err != nil {
					return err
				}
				b := command.NewBar(inv, "metadata records restored", 0, false)
				previous, err := v.Rollback(s, saveAs, func(records uint64) { b.Set(records, 0) })
				switch b.Done(err); {
				case err != nil && previous.ID != 0:
					return cmderr.Hintf(err, "the cluster continues the rollback; snapshot %s has the previous state", previous)
				case err != nil:
					return err
				}
				warnOfRemovedQuotas(inv, v, s.Volume, quotas)
				for _, risk := range risks {
					fmt.Fprintln(inv.Err, "ashlar: warning:", risk)
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, map[string]any{"snapshot": s, "previous": previous})
				}
				flags := "--force"
				if risks, err := rollbackRisks(c.Context(), inv, previous); err != nil || len(risks) > 0 {
					flags += " --bucket-settings"
				}
				inv.Sayf("rolled volume %s back to snapshot %s; to undo this: ashlar snapshot rollback %s %s", s.Volume, s, previous, flags)
				return nil
			})
		},
	}
	addSnapshotConsent(c, &force, "confirm the rollback")
	c.Flags().BoolVar(&bucketSettings, "bucket-settings", false, "also confirm the changes to the access, versioning and lifecycle rules of buckets")
	c.Flags().StringVar(&saveAs, "save-as", "", "name for the snapshot of the current state (default: its time)")
	return c
}

func rollbackRisks(ctx context.Context, inv *command.Invocation, s client.VolumeSnapshot) (risks []string, err error) {
	err = inv.Session(ctx, func(c *client.Client) (err error) {
		risks, err = buckets.RollbackRisks(ctx, c, s)
		return err
	})
	return risks, err
}

// warnOfRemovedQuotas prints the commands that set the quotas that a rollback has removed.
func warnOfRemovedQuotas(inv *command.Invocation, v *client.Volume, volume string, before []client.Quota) {
	after, err := v.Quotas()
	if err != nil {
		fmt.Fprintln(inv.Err, "ashlar: warning: cannot check whether the rollback has removed quotas:", err)
		return
	}
	remains := map[ashlar.Inode]bool{}
	for _, q := range after {
		remains[q.Dir] = true
	}
	var commands []ashlar.Name
	for _, q := range before {
		if remains[q.Dir] {
			continue
		}
		commandName := "ashlar quota set " + command.ShellQuoted(volume+":"+q.Path)
		if q.BytesLimit != 0 {
			commandName += fmt.Sprint(" --bytes ", q.BytesLimit)
		}
		if q.InodesLimit != 0 {
			commandName += fmt.Sprint(" --inodes ", q.InodesLimit)
		}
		commands = append(commands, ashlar.Name(commandName))
	}
	restore.WarnOfFiles(inv, commands, "the rollback has removed directories that had quotas", "if you undo the rollback, run these commands to set the quotas again")
}

// confirmRollback fails unless the flags confirm all that a rollback does.
func confirmRollback(ctx context.Context, inv *command.Invocation, s client.VolumeSnapshot, risks []string, force, bucketSettings bool) error {
	flags, also := []string{"force"}, ""
	if len(risks) > 0 {
		flags, also = append(flags, "bucket-settings"), ", and can reopen revoked access, expire objects or end versioning ("+strings.Join(risks, "; ")+")"
	}
	if force && (bucketSettings || len(risks) == 0) {
		return nil
	}
	hosts, _ := inuse.Effects(ctx, inv, inuse.Below(command.NewVolumePath(s.Volume, ".")), "gets its earlier contents") // the refusal stands without them
	return &cmderr.Unconfirmed{
		Err:    inuse.WithEffects(command.Failf(ashlar.Conflict, "nothing was changed: a rollback undoes every change in volume %s since %s%s", s.Volume, field.FormatTime(s.Created), also), hosts),
		Advice: fmt.Sprintf("`ashlar snapshot diff %s` lists the changed files; first stop the programs that use the volume", s), Flags: flags,
	}
}
