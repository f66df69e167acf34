package cli

import (
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/tools/metadatafile"
)

func addIdentityFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "identity", "", "file with the private recovery key, for an encrypted FILE")
}

// decryptedBackup returns the metadata backup in a file. identity is the value of the flag.
func (g *global) decryptedBackup(file *os.File, identity string) (io.ReadSeeker, error) {
	return metadatafile.Open(file, func() (repository.Identities, error) {
		if identity == "" {
			return nil, usagef("%s is encrypted: give the file with the private recovery key with --identity", file.Name())
		}
		return g.readBackupKeys(identity)
	})
}
