package records

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client drops the fields that it does not know when it rewrites a record. It therefore must not remove a
// setting from a record that a later release has written. After a rewrite that removes nothing, the client
// is the record's writer, and may remove any setting, because it knows them all.

// putDocuments serves wire.PutDocuments.
func (d *Watcher) putDocuments(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	for _, doc := range o.Body.(*wire.PutDocuments).Documents {
		if err := checkS3KeyChange(by.Build, doc); err != nil {
			return nil, err
		}
		if by.Build.Capability < wire.LatestCapability && !doc.Delete && isGuarded(doc.Name) {
			if err := d.checkRewrite(by.Build, doc); err != nil {
				return nil, err
			}
		}
	}
	return d.l.Evaluate(ctx, by, o, nil)
}

// checkS3KeyChange refuses to create or revoke an S3 key for a client that neither reads nor writes the
// records of revoked keys. It could make a revoked key valid again.
func checkS3KeyChange(client wire.Build, doc wire.Document) error {
	if client.Capability >= wire.BaseCapability || !strings.HasPrefix(doc.Name, wire.S3KeyDocuments) || doc.Version != 0 && !doc.Delete {
		return nil
	}
	return ashlar.E("change", ashlar.Invalid, doc.Name, fmt.Errorf(
		"this client (release %v) cannot create or revoke S3 keys; run the command on a node, or use release %s or later", client, wire.BaseCapability.Since()))
}

// isGuarded excludes the records of images and their publications, which running clients must be able to rewrite.
func isGuarded(name string) bool {
	return audit.IsConfiguration(name) && !strings.HasPrefix(name, "image/") && !strings.HasPrefix(name, wire.ImageTargetDocuments)
}

// checkRewrite refuses a change that would remove a setting of a later release. It checks only the version
// that the client replaces, because the comparison of versions refuses the change of any other.
func (d *Watcher) checkRewrite(client wire.Build, doc wire.Document) error {
	stored, err := leader.Query(d.l, func(tx meta.Tx) (r key.DocumentRecord, err error) {
		_, err = key.Load(tx, key.Document(doc.Name), &r)
		r.Value = slices.Clone(r.Value)
		return r, err
	})
	if err != nil || stored.Version != doc.Version || stored.Writer <= client.Capability {
		return err
	}
	if name := removedSetting(stored.Value, doc.Value); name != "" {
		return ashlar.E("change", ashlar.Invalid, doc.Name, fmt.Errorf(
			"this client (release %v) would remove the setting %s, which a later release has stored; use release %s or later",
			client, ashlar.Printable(name), stored.Writer.Since()))
	}
	return nil
}

// removedSetting returns the path of a field that is set in one JSON record and missing from the next, or "".
func removedSetting(stored, written []byte) string {
	var was, now any
	if json.Unmarshal(stored, &was) != nil || json.Unmarshal(written, &now) != nil { // the masters accept any bytes
		return ""
	}
	return removedField([]any{was}, []any{now})
}

// removedField treats all objects of a list as one, because it cannot tell which elements correspond.
func removedField(was, now []any) string {
	before, after := objectFields(was), objectFields(now)
	if after == nil { // the client knows the list or object, and has cleared it
		return ""
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if after[name] == nil && slices.ContainsFunc(before[name], isSet) {
			return name
		}
		if inner := removedField(before[name], after[name]); inner != "" {
			return name + "." + inner
		}
	}
	return ""
}

// objectFields returns the values of each field of the objects among some JSON values, including objects in lists.
// It returns nil if there is no object.
func objectFields(values []any) (fields map[string][]any) {
	for values = slices.Clone(values); len(values) > 0; values = values[1:] {
		switch v := values[0].(type) {
		case []any:
			values = append(values, v...)
		case map[string]any:
			if fields == nil {
				fields = map[string][]any{}
			}
			for name, value := range v {
				fields[name] = append(fields[name], value)
			}
		}
	}
	return fields
}

// isSet reports whether a JSON value differs from the zero value, which a missing field stands for.
func isSet(value any) bool {
	switch v := value.(type) {
	case []any:
		return len(v) > 0
	case map[string]any:
		return len(v) > 0
	}
	return value != nil && value != false && value != 0.0 && value != ""
}
