package admin

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// revokedKeyDocuments is the name prefix of the documents revoked-key/ID. Each of them holds a [RevokedKey].
const revokedKeyDocuments = wire.RevokedKeyDocuments

// RevokedKey is the permanent record of a revoked S3 key, or of a client key that a replaced cluster has revoked.
type RevokedKey struct {
	ID      string    `json:"id"`      // the access key, or the Key.ID
	Name    string    `json:"name"`    // name that the key had
	S3      bool      `json:"s3"`      // the key was an S3 key
	Revoked time.Time `json:"revoked"` // time of the revocation
}

// ReadRevokedKeys lists the records by ID. [Conn.Keys] has the client keys that this cluster has revoked.
func ReadRevokedKeys(ctx context.Context, docs ashlar.DocumentReader) ([]RevokedKey, error) {
	return state.ReadAll[RevokedKey](ctx, docs, revokedKeyDocuments)
}

// Check refuses a record that is wrong in every cluster.
func (k *RevokedKey) Check() error {
	if !s3AccessKey.MatchString(k.ID) {
		return ashlar.E("revoked key", ashlar.Invalid, k.Name, errors.New("the ID is neither an access key nor the ID of a client key"))
	}
	return checkName("key", k.Name)
}

// RecordRevocation stores a record, so that no key can get its ID. If an S3 key has the ID, it revokes that
// key in the same commit.
func (c *Conn) RecordRevocation(ctx context.Context, k RevokedKey) error {
	if err := k.Check(); err != nil {
		return err
	}
	if k.S3 {
		if err := c.wire().Call(ctx, &wire.RememberRevoked{ID: wire.S3KeyID(k.ID)}, nil); err != nil {
			return err
		}
	}
	for range state.ChangeTries {
		record, err := state.Find(ctx, c, revokedKeyDocuments+k.ID)
		if err != nil {
			return err
		}
		if record.Value, err = json.Marshal(k); err != nil {
			return err
		}
		d, err := state.Find(ctx, c, S3KeyDocuments+k.Name)
		if err != nil {
			return err
		}
		changes := []ashlar.Document{record}
		var revoked *S3Key
		if valid := new(S3Key); state.Decode(d, valid) == nil && valid.AccessKey == k.ID {
			changes, revoked = append(changes, ashlar.Document{Name: d.Name, Version: d.Version}), valid
		}
		if err := c.PutDocuments(ctx, changes...); err == nil {
			return c.updateBucketUsers(ctx, revoked, nil)
		} else if !errors.Is(err, ashlar.Conflict) && !errors.Is(err, ashlar.Exist) {
			return err
		}
	}
	return ashlar.E("revoke", ashlar.Busy, k.Name, errors.New("other clients keep modifying the key; try again"))
}
