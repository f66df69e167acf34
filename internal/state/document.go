// Package state holds the records that Ashlar's services write for each other, such as the owner
// of an image or the floating addresses of a gateway. The masters store them as JSON documents.
//
// It also has the helpers with which all records are read, changed and encrypted. The records that
// users configure are in package admin.
package state

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ChangeTries limits the attempts of a compare-and-swap that loses to concurrent changes.
const ChangeTries = 100

// Asker reads documents and sends requests to single nodes.
type Asker interface {
	ashlar.DocumentReader
	Ask(ctx context.Context, addr string, m, reply wire.Message) error
}

// Find returns the document with the given name. Its Version is 0 if it does not exist.
func Find(ctx context.Context, docs ashlar.DocumentReader, name string) (ashlar.Document, error) {
	list, _, err := docs.Documents(ctx, name)
	if err != nil || len(list) == 0 || list[0].Name != name {
		return ashlar.Document{Name: name}, err
	}
	return list[0], nil
}

// Decode parses a JSON document into v. It fails with ashlar.Corrupt.
func Decode(d ashlar.Document, v any) error {
	if err := json.Unmarshal(d.Value, v); err != nil {
		return ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
	}
	return nil
}

// ReadAll decodes the documents whose names start with prefix, in the order of their names.
func ReadAll[T any](ctx context.Context, docs ashlar.DocumentReader, prefix string) ([]T, error) {
	list, _, err := docs.Documents(ctx, prefix)
	out := make([]T, len(list))
	for i, d := range list {
		if err := Decode(d, &out[i]); err != nil {
			return nil, err
		}
	}
	return out, err
}

// Change edits a JSON document by compare-and-swap, and creates it if necessary. It calls change
// again after a conflict. It writes nothing if the value stays the same.
func Change[T any](ctx context.Context, docs ashlar.DocumentStore, name string, change func(*T)) error {
	return Edit(ctx, docs, name, func(v *T, _ bool) error {
		change(v)
		return nil
	})
}

// Edit is like Change, but edit learns whether the document exists, and can refuse the change.
func Edit[T any](ctx context.Context, docs ashlar.DocumentStore, name string, edit func(v *T, exists bool) error) error {
	for range ChangeTries {
		d, err := Find(ctx, docs, name)
		if err != nil {
			return err
		}
		v := new(T)
		if d.Version != 0 {
			if err := Decode(d, v); err != nil {
				return err
			}
		}
		was, err := json.Marshal(v)
		if err != nil {
			return err
		}
		if err := edit(v, d.Version != 0); err != nil {
			return err
		}
		if d.Value, err = json.Marshal(v); err != nil || bytes.Equal(d.Value, was) {
			return err
		}
		if err = docs.PutDocuments(ctx, d); !Raced(err) {
			return err
		}
	}
	return ashlar.E("change", ashlar.Busy, name, errors.New("other clients keep modifying this configuration record; try again"))
}

// Remove deletes the document prefix+name. It fails with ashlar.NotExist for the operation op.
func Remove(ctx context.Context, docs ashlar.DocumentStore, op, prefix, name string) error {
	d, err := Find(ctx, docs, prefix+name)
	if err != nil {
		return err
	}
	if d.Version == 0 {
		return ashlar.E(op, ashlar.NotExist, name, errors.New("check the spelling of the name"))
	}
	return docs.PutDocuments(ctx, ashlar.Document{Name: d.Name, Version: d.Version})
}

// Snapshot is a DocumentReader over documents that were read at one revision. Several decoders
// that read from it see a consistent state.
type Snapshot struct {
	docs     []ashlar.Document
	revision uint64
}

// TakeSnapshot reads the documents whose names start with prefix.
func TakeSnapshot(ctx context.Context, docs ashlar.DocumentReader, prefix string) (Snapshot, error) {
	list, revision, err := docs.Documents(ctx, prefix)
	return Snapshot{list, revision}, err
}

// Revision returns the revision at which the documents were read.
func (s Snapshot) Revision() uint64 { return s.revision }

func (s Snapshot) Documents(_ context.Context, prefix string) (docs []ashlar.Document, revision uint64, err error) {
	for _, d := range s.docs {
		if strings.HasPrefix(d.Name, prefix) {
			docs = append(docs, d)
		}
	}
	return docs, s.revision, nil
}
