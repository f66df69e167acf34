package state

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// overlay is a store that keeps writes in memory, and reads all other records from a cluster.
// It has only one writer, so it compares no versions.
type overlay struct {
	ashlar.DocumentStore
	written map[string]ashlar.Document
}

// NewOverlay returns a store in which to rehearse changes of base.
func NewOverlay(base ashlar.DocumentStore) ashlar.DocumentStore {
	return &overlay{base, map[string]ashlar.Document{}}
}

func (o *overlay) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	docs, revision, err := o.DocumentStore.Documents(ctx, prefix)
	docs = slices.DeleteFunc(docs, func(d ashlar.Document) bool { return o.written[d.Name].Version != 0 })
	for name, d := range o.written {
		if d.Value != nil && strings.HasPrefix(name, prefix) {
			docs = append(docs, d)
		}
	}
	slices.SortFunc(docs, func(a, b ashlar.Document) int { return strings.Compare(a.Name, b.Name) })
	return docs, revision, err
}

func (o *overlay) PutDocuments(_ context.Context, docs ...ashlar.Document) error {
	size := 0
	for _, d := range docs {
		size += len(d.Name) + len(d.Value)
		if len(d.Name) > wire.DocumentNameMax || len(d.Value) > wire.DocumentMax {
			return fmt.Errorf("the item is too large: its record can have a name of %d bytes and a value of %d bytes", wire.DocumentNameMax, wire.DocumentMax)
		}
	}
	if size > wire.DocumentsBytesMax {
		return fmt.Errorf("the item is too large: its records can have %d bytes together", wire.DocumentsBytesMax)
	}
	for _, d := range docs {
		d.Version++
		o.written[d.Name] = d
	}
	return nil
}

// Guard returns a store that calls check before each write, with the records before and after that write.
// An error of check refuses the write.
func Guard(base ashlar.DocumentStore, check func(ctx context.Context, before, after ashlar.DocumentReader) error) ashlar.DocumentStore {
	return guard{base, check}
}

type guard struct {
	ashlar.DocumentStore
	check func(ctx context.Context, before, after ashlar.DocumentReader) error
}

func (g guard) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	after := NewOverlay(g.DocumentStore)
	if err := after.PutDocuments(ctx, docs...); err != nil {
		return ashlar.E("save the configuration", ashlar.TooBig, "", err)
	}
	if err := g.check(ctx, g.DocumentStore, after); err != nil {
		return refusal{err}
	}
	return g.DocumentStore.PutDocuments(ctx, docs...)
}

// refusal marks the error of a guard, which a repeated write would get again.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// Raced reports whether a write has failed because another client changed a record first.
func Raced(err error) bool {
	return (errors.Is(err, ashlar.Conflict) || errors.Is(err, ashlar.Exist)) && !errors.As(err, new(refusal))
}
