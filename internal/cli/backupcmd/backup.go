package backupcmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

// NewBackup returns `ashlar backup`.
func NewBackup(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("backup", "back up volumes and images to a directory or S3, and restore them",
		`Copies volumes and images to a store outside the cluster: a directory or an S3
bucket. Backups are incremental, compressed and encrypted. A restore needs only
this program, the store and the private key.

"ashlar metadata backup" is different. It saves the masters' metadata and no
file contents, for a cluster that has lost its masters but still has its disks.`,
		`  ashlar backup keygen backup.key
  ashlar backup add nightly main: /mnt/backup --node n1 --key-file backup.key
  ashlar backup status
  ashlar backup restore /mnt/backup nightly main:/restored --key-file backup.key`,
		newBackupKeygenCmd(inv), newBackupAddCmd(inv), newBackupSetCmd(inv), newBackupRemoveCmd(inv), newBackupRunCmd(inv), newBackupStatusCmd(inv),
		newBackupProtectCmd(inv), newBackupUnprotectCmd(inv), newBackupDeleteCmd(inv),
		newBackupListCmd(inv), newBackupLsCmd(inv), newBackupFindCmd(inv), newBackupVerifyCmd(inv), newBackupRestoreCmd(inv), newBackupRestoreSiteCmd(inv),
	)
}
