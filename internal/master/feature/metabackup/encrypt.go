package metabackup

import (
	"encoding/json"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile/agefile"
)

// loadRecoveryKeys returns the public keys for the copies in the extra directory.
func loadRecoveryKeys(tx meta.Tx) ([]string, error) {
	value, ok, err := document.Value(tx, wire.EncryptionDocument)
	if err != nil || !ok {
		return nil, err
	}
	var s wire.EncryptionSettings
	if err := json.Unmarshal(value, &s); err != nil {
		return nil, fmt.Errorf("cannot read the recovery keys: %w", err)
	}
	return s.RecoveryKeys, nil
}

// encrypt makes the extra directory store a backup for the recovery keys, if there are any.
func (p *backupPlace) encrypt(keys []string, b *backupRun) {
	if d, ok := p.Store.(*extraDirectory); ok && len(keys) > 0 {
		p.Store = &agefile.Store{Store: &extraDirectory{agefile.Dir(d.dir), d.busy}, Keys: keys, Info: b.info}
		p.encrypted[b.id] = true
	}
}

// storedSize returns the size of the file that holds a new backup of n bytes.
func (p *backupPlace) storedSize(n uint64) uint64 {
	if s, ok := p.Store.(*agefile.Store); ok {
		return s.Size()
	}
	return n
}
