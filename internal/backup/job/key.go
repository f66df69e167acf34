package job

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// CreateKeyFile writes a new private key to a new file in the format of age-keygen, and returns the public key.
func CreateKeyFile(file string) (public string, err error) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintf(f, "# The private key of Ashlar backups. No backup can be restored without it.\n# created: %s\n# public key: %s\n%s\n",
		time.Now().UTC().Format(time.RFC3339), key.Recipient(), key)
	if err = errors.Join(err, f.Sync(), f.Close(), vfs.OS.SyncDir(filepath.Dir(file))); err != nil {
		return "", errors.Join(err, os.Remove(file))
	}
	return key.Recipient().String(), nil
}

// PublicKeys returns the public keys that belong to private keys.
func PublicKeys(private []age.Identity) (public []string) {
	for _, key := range private {
		switch key := key.(type) {
		case *age.X25519Identity:
			public = append(public, key.Recipient().String())
		case *age.HybridIdentity:
			public = append(public, key.Recipient().String())
		}
	}
	return public
}

// cleanPublicKeys validates public keys and sorts them. Its errors never quote a key, which may be a private one.
func cleanPublicKeys(keys []string) ([]string, error) {
	var cleaned []string
	for _, key := range keys {
		key = strings.ToLower(strings.TrimSpace(key))
		if strings.Contains(key, "age-secret-key-") {
			return nil, cmderr.Usagef("--public-key was given a private key: give the public key, which begins with age1")
		}
		if parsed, err := age.ParseRecipients(strings.NewReader(key)); err != nil || len(parsed) != 1 {
			return nil, cmderr.Usagef("invalid --public-key: copy the whole key that `ashlar backup keygen` printed, which begins with age1")
		}
		cleaned = append(cleaned, key)
	}
	slices.Sort(cleaned)
	if cleaned = slices.Compact(cleaned); len(cleaned) == 0 || len(cleaned) > publicKeysMax {
		return nil, cmderr.Usagef("a backup job needs 1 to %d keys: create one with `ashlar backup keygen FILE`, and give it with --key-file or --public-key", publicKeysMax)
	}
	return cleaned, nil
}
