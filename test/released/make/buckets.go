package main

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/released"
)

// buckets stores objects of every kind, versions, locks and an unfinished upload, if the release has S3.
func (c *making) buckets(ctx context.Context) error {
	if !c.has("bucket create") {
		return nil
	}
	s3, err := c.MakeBuckets(ctx)
	if err != nil {
		return err
	}
	plain, locked := s3.Bucket(released.PlainBucket), s3.Bucket(released.LockedBucket)
	note := func(_ *s3test.Response, failure error) { err = errors.Join(err, failure) }
	put := func(b s3test.Bucket, key, text string, header ...string) {
		note(b.Put(ctx, key, []byte(text), append(header, "X-Amz-Checksum-Crc32", checksum.CRC32.Sum([]byte(text)))...))
	}
	put(plain, "dir/text", "an object", "Content-Type", "text/plain", "X-Amz-Meta-Colour", "blue", "X-Amz-Tagging", "kind=stored")
	put(plain, "not//a/path", "an object that is not a file")
	put(plain, "folder/", "")
	put(locked, "history", "the first version", "X-Amz-Object-Lock-Legal-Hold", "ON")
	put(locked, "history", "the second version")
	put(locked, "deleted", "a version behind a delete marker")
	note(locked.Delete(ctx, "deleted"))
	if c.has("bucket retention set") {
		put(locked, "dir/history", "a version with an origin")
		put(locked, "dir/history", "its successor")
		err = errors.Join(err, c.commands(ctx, "bucket retention set 30000d", "key create application --s3 --data-only --bucket "+released.PlainBucket))
	}
	id, parts, uerr := upload(ctx, plain, "joined")
	if uerr == nil {
		note(plain.CompleteUpload(ctx, "joined", id, parts))
		_, _, uerr = upload(ctx, plain, "unfinished")
	}
	return errors.Join(err, uerr, plain.Configure(ctx, "lifecycle",
		"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"))
}

// upload begins a multipart upload and sends its parts.
func upload(ctx context.Context, b s3test.Bucket, key string) (id string, parts []s3test.Part, err error) {
	if id, err = b.BeginUpload(ctx, key); err != nil {
		return "", nil, err
	}
	for i, data := range released.UploadParts() {
		part, err := b.PutPart(ctx, key, id, i+1, data)
		if err != nil {
			return "", nil, err
		}
		parts = append(parts, part)
	}
	return id, parts, nil
}
