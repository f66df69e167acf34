package keydetails

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RevokeS3KeysAgain revokes the S3 keys of restored metadata whose IDs are revoked. It must follow [authority.Reconcile].
func RevokeS3KeysAgain(tx key.Tx, now int64) error {
	s, err := authority.Load(tx)
	if err != nil {
		return err
	}
	var changes []*wire.PutDocuments
	lo, hi := key.DocumentRange(wire.S3KeyDocuments)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var d key.DocumentRecord
		var s3 struct {
			AccessKey string `json:"access_key"`
		}
		if key.Decode(v, &d) != nil || json.Unmarshal(d.Value, &s3) != nil { // no gateway accepts such a key
			return true
		}
		if _, revoked := slices.BinarySearch(s.Revoked, wire.S3KeyID(s3.AccessKey)); revoked {
			name, _ := key.DocumentName(k)
			record, _ := json.Marshal(map[string]any{ // as admin.RevokedKey; these types always have an encoding
				"id": s3.AccessKey, "name": strings.TrimPrefix(name, wire.S3KeyDocuments), "s3": true, "revoked": time.Unix(0, now).UTC(),
			})
			changes = append(changes, &wire.PutDocuments{Documents: []wire.Document{
				{Name: name, Version: d.Version, Delete: true}, {Name: wire.RevokedKeyDocuments + s3.AccessKey, Value: record},
			}})
		}
		return true
	})
	for _, m := range changes {
		if _, exists := tx.Get(key.Document(m.Documents[1].Name)); exists {
			m.Documents = m.Documents[:1]
		}
		if _, _, _, err := document.Evaluate(tx, m, wire.LatestCapability); err != nil {
			return err
		}
	}
	return nil
}
