package encryption

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A node starts before the masters have a leader, so it keeps a copy of the cluster's settings.

func settingsFile(data string) string { return filepath.Join(data, "encryption.json") }

// StoredSettings returns the copy in a data directory. A damaged or unreadable copy requires encryption.
func StoredSettings(data string) (s wire.EncryptionSettings, _ error) {
	b, err := os.ReadFile(settingsFile(data))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return s, nil
	case err != nil:
		_, statErr := os.Lstat(settingsFile(data))
		return wire.EncryptionSettings{Required: statErr == nil}, err
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return wire.EncryptionSettings{Required: true}, fmt.Errorf("%s is damaged: %w", settingsFile(data), err)
	}
	return s, nil
}

// storeSettings writes no file for the defaults.
func storeSettings(data string, s wire.EncryptionSettings) error {
	if !s.Required && len(s.RecoveryKeys) == 0 {
		if err := os.Remove(settingsFile(data)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(data, 0o755); err != nil {
		return err
	}
	return config.WriteFile(settingsFile(data), b, 0o644)
}
