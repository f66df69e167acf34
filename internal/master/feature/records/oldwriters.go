package records

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// putDocuments serves wire.PutDocuments. A program before 0.13.0 drops the fields of a bucket's record
// that it does not know, so any change by it would lift the public access block. The leader puts them back.
// If the record changes after it is read here, the comparison of its version refuses the request.
func (d *Watcher) putDocuments(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	if by.Build.Capability >= wire.CapabilityS3Access {
		return d.l.Evaluate(ctx, by, o, nil)
	}
	docs := slices.Clone(o.Body.(*wire.PutDocuments).Documents)
	for i, doc := range docs {
		if doc.Delete || !strings.HasPrefix(doc.Name, wire.BucketDocuments) {
			continue
		}
		stored, err := leader.Query(d.l, func(tx meta.Tx) ([]byte, error) {
			value, _, err := document.Value(tx, doc.Name)
			return bytes.Clone(value), err
		})
		if err == nil {
			docs[i].Value, err = keepNewerFields(stored, doc.Value)
		}
		if err != nil {
			return nil, err
		}
	}
	o.Body = &wire.PutDocuments{Documents: docs}
	return d.l.Evaluate(ctx, by, o, nil)
}

// keepNewerFields adds the fields that 0.13.0 has introduced from the stored record of a bucket to a new one.
func keepNewerFields(stored, written []byte) ([]byte, error) {
	var was, now map[string]json.RawMessage
	if json.Unmarshal(stored, &was) != nil || json.Unmarshal(written, &now) != nil || now == nil { // the masters accept any bytes
		return written, nil
	}
	names, known := []string{"acls", "public_acl", "public_access_block", "location"}, len(now)
	if bytes.Equal(was["policy"], now["policy"]) {
		names = append(names, "policy_by_owner")
	}
	for _, name := range names {
		if was[name] != nil && now[name] == nil {
			now[name] = was[name]
		}
	}
	if len(now) == known {
		return written, nil
	}
	var merged bytes.Buffer
	enc := json.NewEncoder(&merged)
	enc.SetEscapeHTML(false) // escaping would double the size of XML
	if err := enc.Encode(now); err != nil {
		return nil, err
	}
	if merged.Len() > wire.DocumentMax {
		return nil, ashlar.E("configure bucket", ashlar.TooBig, "", errors.New("the settings of the bucket are too large; shorten its policy or its rules"))
	}
	return bytes.TrimSpace(merged.Bytes()), nil
}
