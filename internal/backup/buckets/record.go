package buckets

import (
	"context"
	"errors"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
)

// importDocuments, followed by the name of a bucket, names an importRecord.
const importDocuments = "bucket-restore/"

// importRecord exists while a copy is imported into a bucket. Root on a mount can write any copy into the
// directory of a bucket, but not this record, so only the record shows that an import may continue.
type importRecord struct {
	ID      uint64 `json:"id"`      // of the bucket
	Digest  string `json:"digest"`  // of the copy
	Created bool   `json:"created"` // the import has created the bucket from a known copy, and so configures it
}

func (b *bucketCopy) digest() string {
	return stream.BucketDigest(path.Join(b.path, b.stateName), b.data)
}

// loadKnown marks the copies that a sender has generated. It records a stream's copies, because they may
// have to wait for a later call.
func (r *restorer) loadKnown(ctx context.Context, copies []*bucketCopy) (err error) {
	if r.known, err = stream.ReadKnownCopies(ctx, r.c, r.fs.Volume().ID); err != nil {
		return err
	}
	var digests []string
	for _, b := range copies {
		if b.known = !b.lostSettings && (!r.opts.All || r.known.Has(b.digest())); b.known {
			digests = append(digests, b.digest())
		}
	}
	return r.known.Change(ctx, digests, nil)
}

// begunImport returns the record of an unfinished import of a copy into a bucket, or nil. target may be nil.
func (r *restorer) begunImport(ctx context.Context, b *bucketCopy, target *admin.Bucket) (*importRecord, error) {
	if target == nil {
		return nil, nil
	}
	d, err := state.Find(ctx, r.c, importDocuments+target.Name)
	if err != nil || d.Version == 0 {
		return nil, err
	}
	record := new(importRecord)
	if err := state.Decode(d, record); err != nil || record.ID != target.ID || record.Digest != b.digest() {
		return nil, err
	}
	return record, nil
}

func (r *restorer) beginImport(ctx context.Context, b *bucketCopy, target *admin.Bucket, creates bool) error {
	return state.Change(ctx, r.c, importDocuments+target.Name, func(x *importRecord) { *x = importRecord{target.ID, b.digest(), creates} })
}

func (r *restorer) endImport(ctx context.Context, target *admin.Bucket) error {
	if err := state.Remove(ctx, r.c, "restore bucket", importDocuments, target.Name); !errors.Is(err, ashlar.NotExist) {
		return err
	}
	return nil
}
