// Package metadatafile writes and reads the local files of `ashlar metadata`, which may be encrypted
// to the recovery keys.
package metadatafile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile/agefile"
	"github.com/ashlarfs/ashlar/report"
)

// EncryptedExtension follows the name of a backup file that is encrypted.
const EncryptedExtension = agefile.Extension

// Open returns the backup in a file. It calls privateKeys only if the file is encrypted.
func Open(file *os.File, privateKeys func() (repository.Identities, error)) (io.ReadSeeker, error) {
	if !agefile.IsEncrypted(file) {
		return file, nil
	}
	keys, err := privateKeys()
	if err != nil {
		return nil, err
	}
	st, err := file.Stat()
	if err != nil {
		return nil, err
	}
	plain, err := agefile.Decrypt(file, st.Size(), keys)
	if err == nil {
		return plain, nil
	}
	next := "use another copy of the backup"
	if errors.Is(err, agefile.ErrWrongKey) {
		next = "use the recovery key that the cluster had when the file was written"
	}
	return nil, cmderr.Hintf(fmt.Errorf("cannot decrypt %s: %w", file.Name(), err), "%s", next)
}

// Fetch writes a backup to a file, and encrypts it if there are public keys.
func Fetch(ctx context.Context, a *admin.Conn, b *report.MetadataBackup, file *os.File, keys []string, p admin.StepProgress) error {
	if len(keys) == 0 {
		return a.FetchMetadataBackup(ctx, b, file, p)
	}
	to := &encryptingFile{Seeker: file, file: file, keys: keys, backup: b}
	if err := a.FetchMetadataBackup(ctx, b, to, p); err != nil {
		return err
	}
	return to.Close()
}

// encryptingFile is an admin.BackupFile that encrypts its content, which begins at each Truncate.
type encryptingFile struct {
	io.Seeker
	io.WriteCloser // Close ends the content, and leaves the file open

	file   *os.File
	keys   []string
	backup *report.MetadataBackup
}

func (f *encryptingFile) Truncate(size int64) (err error) {
	if err = f.file.Truncate(size); err == nil {
		f.WriteCloser, err = agefile.EncryptListed(f.file, f.keys, f.backup)
	}
	return err
}
