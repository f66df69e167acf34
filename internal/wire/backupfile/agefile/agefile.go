// Package agefile encrypts metadata backups in the age format, for copies outside the cluster.
// docs/internals/format/metadata-backup.md specifies the files.
package agefile

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// Extension follows the name of a backup file that is encrypted.
	Extension = ".age"
	// magic begins every age file.
	magic = "age-encryption.org/"
	// infoStanza is the type of the header stanza that describes the backup. age ignores unknown types.
	infoStanza = "ashlar-metadata"

	keysMax   = 8
	headerMax = 64 << 10 // bytes
)

// CleanKeys validates public keys and sorts them. Its errors never quote a key, which may be a private one.
func CleanKeys(keys []string) (cleaned []string, _ error) {
	for _, key := range keys {
		key = strings.ToLower(strings.TrimSpace(key))
		if strings.Contains(key, "age-secret-key-") {
			return nil, cmderr.Usagef("the recovery key is a private key: give the public key, which begins with age1")
		}
		if parsed, err := age.ParseRecipients(strings.NewReader(key)); err != nil || len(parsed) != 1 || strings.Contains(key, "\n") {
			return nil, cmderr.Usagef("invalid recovery key: copy the whole public key that `ashlar backup keygen` printed, which begins with age1")
		}
		cleaned = append(cleaned, key)
	}
	slices.Sort(cleaned)
	if cleaned = slices.Compact(cleaned); len(cleaned) > keysMax {
		return nil, cmderr.Usagef("at most %d recovery keys are allowed", keysMax)
	}
	if len(cleaned) > 0 {
		if _, _, err := Encrypt(io.Discard, cleaned, wire.BackupInfo{}); err != nil {
			return nil, cmderr.Usagef("the recovery keys cannot be combined: %v", err)
		}
	}
	return cleaned, nil
}

// Encrypt begins a file that each of the public keys can decrypt. The caller writes the backup to w,
// and closes it. The identity decrypts only this file, so that the caller can verify it.
func Encrypt(to io.Writer, keys []string, info wire.BackupInfo) (w io.WriteCloser, _ age.Identity, err error) {
	recipients, err := age.ParseRecipients(strings.NewReader(strings.Join(keys, "\n")))
	if err != nil {
		return nil, nil, fmt.Errorf("cannot use the recovery keys: %w", err)
	}
	first := &describingRecipient{Recipient: recipients[0], info: info}
	recipients[0] = first
	w, err = age.Encrypt(to, recipients...)
	return w, age.NewInjectedFileKeyIdentity(first.fileKey), err
}

// EncryptListed is Encrypt for a backup from a listing.
func EncryptListed(to io.Writer, keys []string, b *report.MetadataBackup) (io.WriteCloser, error) {
	cluster, _ := ashlar.ParseClusterID(b.Cluster) // a listing lacks it only if no copy is readable
	w, _, err := Encrypt(to, keys, wire.BackupInfo{Cluster: cluster, History: ashlar.History(b.History), Index: b.Index, Time: b.Time.UnixNano()})
	return w, err
}

// describingRecipient adds the description of a backup to the header, and keeps the file key.
type describingRecipient struct {
	age.Recipient
	info    wire.BackupInfo
	fileKey []byte
}

func (r *describingRecipient) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if labeled, ok := r.Recipient.(age.RecipientWithLabels); ok {
		stanzas, labels, err = labeled.WrapWithLabels(fileKey)
	} else {
		stanzas, err = r.Wrap(fileKey)
	}
	r.fileKey = slices.Clone(fileKey)
	c := wire.Encoder(nil)
	r.info.Fields(c)
	return append(stanzas, &age.Stanza{Type: infoStanza, Body: c.Bytes()}), labels, err
}

// infoReader is an identity that reads the description of a backup, and decrypts nothing.
type infoReader struct {
	info  wire.BackupInfo
	found bool
}

func (r *infoReader) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type == infoStanza {
			c := wire.Decoder(s.Body)
			r.info.Fields(c)
			r.found = c.Finish() == nil
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// ReadInfo returns the description in the header of a file. It needs no key, and so it cannot
// authenticate the header.
func ReadInfo(file io.Reader) (wire.BackupInfo, error) {
	var r infoReader
	_, err := age.Decrypt(io.LimitReader(file, headerMax), &r)
	if r.found {
		return r.info, nil
	}
	if errors.Is(err, age.ErrIncorrectIdentity) {
		err = errors.New("the encrypted file does not describe a backup")
	}
	return wire.BackupInfo{}, ashlar.E("read the backup", ashlar.Corrupt, "", err)
}

// IsEncrypted reports whether a file begins like an age file.
func IsEncrypted(file io.ReaderAt) bool {
	b := make([]byte, len(magic))
	n, _ := file.ReadAt(b, 0) // the reader of the backup reports the error
	return string(b[:n]) == magic
}

// ErrWrongKey is the error for private keys that do not belong to a file.
var ErrWrongKey = errors.New("the backup is encrypted to another recovery key")

// Decrypt returns the backup in a file. It writes no decrypted data anywhere.
func Decrypt(file io.ReaderAt, size int64, identities []age.Identity) (*io.SectionReader, error) {
	plain, n, err := age.DecryptReaderAt(file, size, identities...)
	if _, wrongKey := errors.AsType[*age.NoIdentityMatchError](err); wrongKey {
		return nil, ErrWrongKey
	} else if err != nil {
		return nil, ashlar.E("decrypt the backup", ashlar.Corrupt, "", err)
	}
	return io.NewSectionReader(plain, 0, n), nil
}
