package backupcmd

import (
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/metadatafile"
)

func addIdentityFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "identity", "", "file with the private recovery key, for an encrypted FILE")
}

// decryptedBackup returns the metadata backup in a file. identity is the value of the flag.
func decryptedBackup(inv *command.Invocation, file *os.File, identity string) (io.ReadSeeker, error) {
	return metadatafile.Open(file, func() (repository.Identities, error) {
		if identity == "" {
			return nil, cmderr.Usagef("%s is encrypted: give the file with the private recovery key with --identity", file.Name())
		}
		return readBackupKeys(inv, identity)
	})
}
