package job

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// Normalize validates settings and puts them into the form in which [Add] and [Set] store them.
func (s *Settings) Normalize() error { return s.clean() }

// Check reports whether the cluster would accept normalized settings for a new or an existing job. It
// accesses neither the source nor the store.
func (s *Settings) Check(ctx context.Context, a *admin.Conn, secretKey string, isNew bool) error {
	if isNew {
		if err := checkNewName(s.Name); err != nil {
			return err
		}
	}
	if _, err := store.Open(s.Config, secretKey); err != nil {
		return err
	}
	return checkNodes(ctx, a, s.Nodes)
}

// VerifyByDefault sets the verification of a new job for which the user has chosen no interval.
// hasParts says that the user has chosen VerifyParts.
func (s *Settings) VerifyByDefault(hasParts bool) {
	if !hasParts {
		s.VerifyParts = DefaultVerifyParts
	}
	s.VerifyEvery = daySeconds
}

// checkNewName is not part of clean, because an existing job with such a name must stay usable.
func checkNewName(name string) error {
	if store.IsReserved(name) {
		return cmderr.Usagef("invalid job name %q: every backup store has a file with this name; choose another name", name)
	}
	return nil
}

// SecretKey decrypts the S3 secret key with the cluster's secret. It is empty for a directory.
func (j *Job) SecretKey(clusterSecret []byte) (string, error) {
	if !j.IsS3() {
		return "", nil
	}
	secretKey, err := vault.New(clusterSecret, vault.BackupStore).Open(j.keyBinding(), j.EncryptedKey)
	if err != nil {
		return "", fmt.Errorf("cannot decrypt the S3 secret key of backup job %s: %w", j.Name, err)
	}
	return string(secretKey), nil
}
