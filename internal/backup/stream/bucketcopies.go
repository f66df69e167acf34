package stream

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// KnownCopies are the state directories in a volume that a sender has generated, by their [BucketDigest].
// Root on a mount can write a state directory, but only an administrator can write these records.
type KnownCopies struct {
	docs    ashlar.DocumentStore
	prefix  string
	records map[string]uint64 // the versions of the records, by digest
}

// ReadKnownCopies returns the records of a volume.
func ReadKnownCopies(ctx context.Context, docs ashlar.DocumentStore, volume ashlar.VolumeID) (*KnownCopies, error) {
	k := &KnownCopies{docs: docs, prefix: wire.BucketCopyDocuments(volume)}
	return k, k.read(ctx)
}

func (k *KnownCopies) read(ctx context.Context) error {
	list, _, err := k.docs.Documents(ctx, k.prefix)
	k.records = map[string]uint64{}
	for _, d := range list {
		k.records[d.Name[len(k.prefix):]] = d.Version
	}
	return err
}

// Has reports whether a state directory is known.
func (k *KnownCopies) Has(digest string) bool { return k.records[digest] != 0 }

// Change adds and removes records. It removes no digest that it also has to add.
func (k *KnownCopies) Change(ctx context.Context, add, remove []string) error {
	var changes []ashlar.Document
	added := map[string]bool{}
	for _, digest := range add {
		if !k.Has(digest) && !added[digest] {
			changes = append(changes, ashlar.Document{Name: k.prefix + digest, Value: []byte("{}")})
		}
		added[digest] = true
	}
	for _, digest := range remove {
		if k.Has(digest) && !added[digest] {
			changes = append(changes, ashlar.Document{Name: k.prefix + digest, Version: k.records[digest]})
			delete(k.records, digest)
		}
	}
	for some := range slices.Chunk(changes, wire.DocumentsMax) {
		if err := k.docs.PutDocuments(ctx, some...); err != nil {
			return err
		}
	}
	if len(add) == 0 {
		return nil
	}
	return k.read(ctx)
}

// recordCopies makes the buckets of a received stream the only known copies of its volume. It does
// nothing if the client is no administrator.
func (t *transfer) recordCopies(ctx context.Context) error {
	k, err := ReadKnownCopies(ctx, t.docs, t.fs.Volume().ID)
	if err == nil {
		err = k.Change(ctx, slices.Sorted(maps.Values(t.src.Header().Buckets)), slices.Sorted(maps.Keys(k.records)))
	}
	if errors.Is(err, ashlar.Permission) {
		return nil
	}
	return err
}
