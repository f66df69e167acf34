package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The private directory of a bucket admits the Unix user of a key that may read the whole bucket from
// any address. That user can then reach the same files on a mount as over S3.

// bucketUser is a Unix user in the directory of a bucket.
type bucketUser struct {
	bucket wire.BucketRef
	uid    uint32
}

// bucketUsers returns the entries that a key has in the ACLs of its buckets. The key may be nil.
func (k *S3Key) bucketUsers() (users []bucketUser) {
	if k == nil || k.UID == nil || *k.UID == 0 || *k.UID == ashlar.Nobody || len(k.From) > 0 { // nobody stands for all squashed users
		return nil
	}
	for _, entry := range k.Buckets {
		if id, whole := k.BucketIDs[entry]; whole {
			users = append(users, bucketUser{wire.BucketRef{Name: entry, ID: id}, *k.UID})
		}
	}
	return users
}

// updateBucketUsers follows the stored change of a key. was is nil for a new key, and now for a revoked one.
func (c *Conn) updateBucketUsers(ctx context.Context, was, now *S3Key) error {
	var changes []wire.SetBucketUser
	if gone := without(was.bucketUsers(), now); len(gone) > 0 {
		keys, _, err := ReadS3Keys(ctx, c)
		if err != nil {
			return bucketUsersError(err)
		}
		for i := range keys {
			gone = without(gone, &keys[i])
		}
		for _, u := range gone {
			changes = append(changes, wire.SetBucketUser{BucketRef: u.bucket, UID: u.uid})
		}
	}
	for _, u := range without(now.bucketUsers(), was) {
		changes = append(changes, wire.SetBucketUser{BucketRef: u.bucket, UID: u.uid, GID: *now.GID, Admit: true})
	}
	for i := range changes {
		if err := c.wire().Do(ctx, &changes[i], &wire.Empty{}); err != nil && !errors.Is(err, ashlar.NotExist) {
			return bucketUsersError(err)
		}
	}
	return nil
}

// without removes the entries of a key.
func without(users []bucketUser, k *S3Key) []bucketUser {
	ofKey := k.bucketUsers()
	return slices.DeleteFunc(users, func(u bucketUser) bool { return slices.Contains(ofKey, u) })
}

func bucketUsersError(err error) error {
	return cmderr.Hintf(err, "the change of the key has taken effect, but the ACL of its bucket's directory is outdated; check it with `getfacl` on a mount")
}
