package released

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// recoveryKey is the file with the private recovery key.
func (c *Cluster) recoveryKey() string { return filepath.Join(c.Dir, "recovery.key") }

// encryptedMetadata is a metadata backup that is encrypted to the recovery key.
func (c *Cluster) encryptedMetadata() string { return filepath.Join(c.Dir, "metadata.age") }

// HasRecoveryKey reports whether the cluster was stored with a recovery key.
func (c *Cluster) HasRecoveryKey() bool {
	_, err := os.Stat(c.recoveryKey())
	return err == nil
}

// MakeRecoveryKey sets a recovery key, and fetches an encrypted copy of the newest metadata backup.
func (c *Cluster) MakeRecoveryKey(ctx context.Context) error {
	reply, err := c.ask(ctx, "backup keygen "+c.recoveryKey())
	if err != nil {
		return err
	}
	fields, _ := reply.(map[string]any) // without a key, the next command fails
	return c.runAll(ctx, fmt.Sprint("encryption recovery-key ", fields["public_key"]), "metadata fetch --out "+c.encryptedMetadata())
}
