package s3

import (
	"cmp"
	"io"
	"net/http"
	"strconv"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// defaultChecksum is the checksum of an object whose client has chosen none.
const defaultChecksum = checksum.CRC64NVME

// newObject returns the metadata, the lock and the precondition that the headers give to a new object.
func (r *request) newObject() (m wire.PutObject, err error) {
	if m.Info.Headers, err = storedHeaders(r.header); err != nil {
		return m, err
	}
	if m.Info.Tags, err = parseTagHeader(r.header.Get("X-Amz-Tagging")); err != nil {
		return m, err
	}
	if m.Lock, err = parseLockHeaders(r.header, r.now()); err != nil {
		return m, err
	}
	m.If, err = writeCondition(r.header)
	return m, err
}

// authorizeNew authorizes the creation of an object, and sets its ACL. Tags, a lock and a public ACL need
// permissions of their own.
func (r *request) authorizeNew(m *wire.PutObject) error {
	p := permission{action: actionPut, key: r.key, tags: m.Info.Tags, lock: m.Lock}
	if err := r.authorize(p); err != nil {
		return err
	}
	public, err := r.publishes(permission{action: actionGet, key: r.key, tags: m.Info.Tags})
	if err != nil {
		return err
	}
	m.Info.SetPublic(public)
	lacks := func(action string) bool {
		p.action = action
		return !r.allows(r.config, p)
	}
	if len(m.Info.Tags) > 0 && lacks(actionPutTags) || m.Lock.Mode != wire.NoRetention && lacks(actionPutRetention) ||
		m.Lock.LegalHold != wire.LegalHoldUnset && lacks(actionPutLegalHold) || public && lacks(actionPutACL) {
		return errAccessDenied
	}
	return nil
}

// putObject serves PutObject.
func (r *request) putObject() error {
	m, err := r.newObject()
	if err != nil {
		return err
	}
	if err := r.authorizeNew(&m); err != nil {
		return err
	}
	body, want, err := r.dataBody()
	if err != nil {
		return err
	}
	o, err := r.store(m, body, body.Size, want, body.Trailer)
	if err != nil {
		return err
	}
	r.describeNew(o)
	r.set("ETag", quoted(o.Info.ETag))
	r.set("x-amz-object-size", strconv.FormatUint(o.Size, 10))
	r.setChecksum(o.Info.Checksum)
	return r.sendStatus(http.StatusOK)
}

// store writes a body, verifies its digests, and publishes it with the metadata in m.
func (r *request) store(m wire.PutObject, body io.Reader, size int64, want checksum.Request, trailer func(string) string) (*wire.BucketObject, error) {
	if size == bucket.UnknownSize {
		body = &cappedReader{r: body}
	} else {
		r.allowFor(uint64(size))
	}
	want.Algorithm = cmp.Or(want.Algorithm, defaultChecksum)
	digests := checksum.NewReader(body, size, want, trailer)
	staged, err := r.bucket.Write(r.ctx, r.key, digests, size)
	if err != nil {
		return nil, err
	}
	r.bytes = staged.Size()
	m.Info.ETag = digests.ETag()
	m.Info.Checksum = wire.Checksum{Algorithm: string(want.Algorithm), Type: checksum.FullObject, Value: digests.Value()}
	return r.publish(staged, m)
}

// publish makes staged data the current object of the key, or discards it.
func (r *request) publish(staged *bucket.Staged, m wire.PutObject) (*wire.BucketObject, error) {
	defer staged.Discard()
	r.allowFor(0)
	if err := r.mayCommit(); err != nil {
		return nil, err
	}
	o, err := staged.Publish(r.ctx, m)
	if err != nil {
		return nil, err
	}
	o.Info.Tags = m.Info.Tags // the reply omits them, and lifecycle rules may depend on them
	return o, nil
}

// describeNew sets the headers that all operations send for a new object.
func (r *request) describeNew(o *wire.BucketObject) {
	if o.Version != wire.NullVersion {
		r.setVersion(o)
	}
	r.setIf("x-amz-expiration", r.config.lifecycle.ExpirationHeader(o))
}
