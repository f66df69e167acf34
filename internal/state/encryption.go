package state

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ReadEncryption returns the settings for encryption at rest.
func ReadEncryption(ctx context.Context, docs ashlar.DocumentReader) (s wire.EncryptionSettings, _ error) {
	d, err := Find(ctx, docs, wire.EncryptionDocument)
	if err == nil && d.Version != 0 {
		err = Decode(d, &s)
	}
	return s, err
}
