package keys

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sealedRecord is a configuration record with a secret.
type sealedRecord struct {
	name, label, boundTo string
}

var published = sealedRecord{"image-target/default/vm/", vault.ImageTarget, "image-target/default/vm/"}

// put stores the record with a secret that the cluster's first secret encrypts.
func (w *world) put(r sealedRecord) {
	value, err := json.Marshal(map[string]any{
		"name": "name", "server": "server", "endpoint": "endpoint", "access_key": "key", "uuid": "uuid",
		"sealed": vault.New(firstSecret, r.label).Seal(r.boundTo, []byte("password")),
	})
	w.check(err)
	w.MustChange(func(tx meta.Tx) error {
		_, _, _, err := document.Evaluate(tx, &wire.PutDocuments{Documents: []wire.Document{{Name: r.name, Value: value}}}, wire.LatestCapability)
		return err
	})
}

func (w *world) get(r sealedRecord) (value []byte) {
	w.check(w.Read(func(tx meta.Tx) (err error) {
		value, _, err = document.Value(tx, r.name)
		return err
	}))
	return value
}

func TestNoStoredSecretNeedsTheOldSecretAfterARotation(t *testing.T) {
	inWorld(t, func(w *world) {
		records := []sealedRecord{
			{"account/name", vault.CHAPAccount, "name"},
			{"alert/receiver/name", vault.AlertReceiver, "server"},
			{"backup/name", vault.BackupStore, "endpoint key"},
			{"export-keytab", vault.Keytab, "export-keytab"},
			{"predecessor/1", vault.SuccessorKey, "predecessor/1"},
			{"s3key/name", vault.S3Key, "name"},
			{"smb/user/name", vault.SMBUser, "name"},
			published,
		}
		for _, r := range records {
			w.put(r)
		}
		w.start()
		w.advance(wire.RotationClients)
		late := sealedRecord{"account/late", vault.CHAPAccount, "name"}
		w.put(late)
		w.advance(wire.RotationNone)
		for _, r := range append(records, late) {
			var got struct{ Sealed []byte }
			w.check(json.Unmarshal(w.get(r), &got))
			if text, err := vault.New(vault.Parse(w.f.keyRing.Secret()).Current, r.label).Open(r.boundTo, got.Sealed); string(text) != "password" {
				t.Errorf("%s with the new secret: %q, %v", r.name, text, err)
			}
		}
	})
}

// I-7
func TestAPublicationKeepsItsIdentityThroughRotations(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(published)
		read := func() *state.Publication {
			return state.DecodePublication(ashlar.Document{Name: published.name, Value: w.get(published)})
		}
		first := read()
		for range 2 {
			before := read()
			w.start()
			if w.advance(wire.RotationClients); !bytes.Equal(read().Encrypted, before.Encrypted) {
				t.Error("the ciphertext has changed while clients of 0.15.0 have access")
			}
			w.advance(wire.RotationNone)
			if now := read(); bytes.Equal(now.Encrypted, before.Encrypted) || now.Revoked || !now.Is(first) || now.Lock() != first.Lock() {
				t.Errorf("got %+v after %+v", now, before)
			}
		}
	})
}
