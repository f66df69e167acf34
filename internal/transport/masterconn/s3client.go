package masterconn

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/wire"
)

type s3ClientKey struct{}

// ForS3Client returns a context whose changes the event log attributes to an S3 client.
func ForS3Client(ctx context.Context, client *wire.S3Client) context.Context {
	return context.WithValue(ctx, s3ClientKey{}, client)
}

func s3ClientOf(ctx context.Context) *wire.S3Client {
	client, _ := ctx.Value(s3ClientKey{}).(*wire.S3Client)
	return client
}
