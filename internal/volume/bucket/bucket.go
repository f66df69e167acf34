package bucket

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Bucket is one user's view of a bucket in one session. Its methods fill in the BucketRef of the
// messages that they take.
type Bucket struct {
	s    *Session
	ref  wire.BucketRef
	cred ashlar.Cred
}

// User returns the identity for file permissions. If asOwner is true, it is the owner of the bucket's directory instead.
func (b *Bucket) User() (cred ashlar.Cred, asOwner bool) { return b.cred, b.ref.AsOwner }

func (b *Bucket) object(ctx context.Context, m wire.Message) (*wire.BucketObject, error) {
	out := new(wire.BucketObject)
	if err := b.s.do(ctx, b.cred, m, out); err != nil {
		return nil, err
	}
	return out, nil
}

// timedRef returns the reference for a request that may begin a retention period.
func (b *Bucket) timedRef() wire.BucketRef {
	ref := b.ref
	ref.Time = b.s.store.conf.Clock.Wall()
	return ref
}

// Head returns the metadata of a version, which may be a delete marker.
func (b *Bucket) Head(ctx context.Context, m wire.GetObject) (*wire.BucketObject, error) {
	m.BucketRef = b.ref
	return b.object(ctx, &m)
}

// Delete deletes an object or a version.
func (b *Bucket) Delete(ctx context.Context, m wire.DeleteObject) (*wire.BucketObject, error) {
	m.BucketRef = b.ref
	return b.object(ctx, &m)
}

// Expire deletes a version or an upload for a lifecycle rule.
func (b *Bucket) Expire(ctx context.Context, m wire.ExpireObject) error {
	m.BucketRef = b.ref
	return b.s.do(ctx, b.cred, &m, nil)
}

// Set changes the tags or the lock of a version.
func (b *Bucket) Set(ctx context.Context, m wire.SetObject) (*wire.BucketObject, error) {
	m.BucketRef = b.timedRef()
	return b.object(ctx, &m)
}

// SetACL changes the ACL of a version.
func (b *Bucket) SetACL(ctx context.Context, m wire.SetObjectACL) (*wire.BucketObject, error) {
	m.BucketRef = b.ref
	return b.object(ctx, &m)
}

// List returns a page of a listing. If the page has More set, it has at least one entry, and the
// listing continues after its last object or prefix, whichever is higher.
func (b *Bucket) List(ctx context.Context, m wire.ListObjects) (*wire.ObjectPage, error) {
	m.BucketRef = b.ref
	var out wire.ObjectPage
	for {
		var page wire.ObjectPage
		if err := b.s.do(ctx, b.cred, &m, &page); err != nil {
			return nil, err
		}
		m.Limit -= uint32(len(page.Objects) + len(page.Prefixes))
		if out.Objects != nil || out.Prefixes != nil {
			page.Objects, page.Prefixes = append(out.Objects, page.Objects...), append(out.Prefixes, page.Prefixes...)
		}
		out, m.From = page, page.Next
		if page.Next == "" || m.Limit == 0 {
			out.Next = ""
			return &out, nil
		}
	}
}
