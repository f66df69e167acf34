package records

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// guardedFields lists the fields that control access, and that the previous release does not know.
// Its clients drop unknown fields when they change a record.
var guardedFields = []struct {
	prefix, field string
	needs         wire.Capability
}{
	{wire.S3KeyDocuments, "expires", wire.BaseCapability},
	{wire.S3KeyDocuments, "reuses_name", wire.BaseCapability},
	{wire.BucketDocuments, "policy_keys", wire.BaseCapability},
	{"smb/share/", "team", wire.BaseCapability},
	{"smb/share/", "smb_only", wire.BaseCapability},
}

// putDocuments serves wire.PutDocuments. It refuses a client that would drop a guarded field.
// If a record changes after this check, the comparison of its version refuses the request.
func (d *Watcher) putDocuments(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	for _, doc := range o.Body.(*wire.PutDocuments).Documents {
		for _, g := range guardedFields {
			if by.Build.Capability >= g.needs || doc.Delete || !strings.HasPrefix(doc.Name, g.prefix) {
				continue
			}
			set, err := leader.Query(d.l, func(tx meta.Tx) (bool, error) {
				stored, _, err := document.Value(tx, doc.Name)
				return hasField(stored, g.field), err
			})
			if err != nil {
				return nil, err
			}
			if set && !hasField(doc.Value, g.field) {
				return nil, ashlar.E("change", ashlar.Invalid, doc.Name, fmt.Errorf(
					"this client (release %v) would remove the setting %s, which it does not know; use release %s or later", by.Build, g.field, g.needs.Since()))
			}
		}
	}
	return d.l.Evaluate(ctx, by, o, nil)
}

// hasField reports whether a record is a JSON object in which a field is set and not false.
func hasField(record []byte, name string) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(record, &fields) == nil && fields[name] != nil && string(fields[name]) != "false"
}
