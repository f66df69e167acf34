package s3

import (
	"cmp"
	"errors"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// copySource is the object that a copy reads.
type copySource struct {
	bucketName string
	key        string
	version    wire.VersionID

	config *bucketConfig
	bucket *bucket.Bucket
}

// parseCopySource parses the header x-amz-copy-source: "[/]BUCKET/KEY[?versionId=ID]", URL-encoded.
func parseCopySource(header string) (src copySource, err error) {
	const name = "x-amz-copy-source"
	path, version, hasVersion := strings.Cut(header, "?versionId=")
	if path, err = url.PathUnescape(path); err != nil {
		return src, invalidArgument(name, header, "Invalid copy source encoding")
	}
	src.bucketName, src.key, _ = strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch {
	case admin.CheckBucketName(src.bucketName) != nil:
		err = invalidArgument(name, header, "Invalid copy source bucket name")
	case checkKey(src.key) != nil:
		err = invalidArgument(name, header, "Invalid copy source object key")
	case hasVersion:
		src.version, err = parseVersion(version)
	}
	return src, err
}

func (s *copySource) permission() permission {
	if s.version != wire.LatestVersion {
		return permission{action: actionGetVersion, key: s.key, version: s.version}
	}
	return permission{action: actionGet, key: s.key}
}

func (s *copySource) lookup() wire.GetObject {
	return wire.GetObject{Key: s.key, Version: s.version, PartTable: true}
}

// findSource returns the source of a copy, if the caller may read it.
func (r *request) findSource() (*copySource, error) {
	src, err := parseCopySource(r.header.Get("X-Amz-Copy-Source"))
	if err != nil {
		return nil, err
	}
	if src.config, err = r.findBucket(src.bucketName, r.header.Get("X-Amz-Source-Expected-Bucket-Owner")); err != nil {
		return nil, err
	}
	if r.caller == nil {
		return nil, s3err.AccessDenied.New("Anonymous users cannot copy objects. Please authenticate.")
	}
	src.bucket, err = r.view(src.config, src.permission())
	return &src, err
}

// checkSource tests that a version is an object, and that the conditions on the source hold.
func (r *request) checkSource(src *copySource, o *wire.BucketObject) error {
	switch {
	case o.Marker && src.version == wire.LatestVersion:
		return r.missingSource(src)
	case o.Marker:
		return s3err.InvalidRequest.New("The source of a copy request may not specifically refer to a delete marker by version id.")
	}
	if err := r.reauthorize(src.config, src.permission(), o); err != nil {
		return err
	}
	if failed, _ := sourceConditions.evaluate(r.header, o); failed != "" {
		return errPrecondition.With("Condition", "x-amz-copy-source-"+strings.TrimPrefix(failed, "X-Amz-Copy-Source-"))
	}
	return nil
}

func (r *request) missingSource(src *copySource) error {
	if !r.mayLearnAbsence(src.config, src.key) {
		return errAccessDenied
	}
	return noSuchKey(src.key)
}

// sourceError makes an error of a lookup name the source instead of the destination.
func (r *request) sourceError(src *copySource, err error) error {
	switch {
	case isMissing(err, wire.SubjectKey):
		return r.missingSource(src)
	case isMissing(err, wire.SubjectVersion):
		return s3err.NoSuchVersion.New("The specified version does not exist.").With("Key", src.key)
	}
	return err
}

// openSource begins to read the range of the source that a x-amz-copy-source-range header selects.
func (r *request) openSource(src *copySource, header string) (reader *bucket.Reader, size uint64, err error) {
	reader, err = src.bucket.Open(r.ctx, src.lookup(), func(o *wire.BucketObject) (uint64, uint64, error) {
		if err := r.checkSource(src, o); err != nil {
			return 0, 0, err
		}
		s, err := parseCopyRange(header, o.Size)
		size = s.n
		return s.off, s.n, err
	})
	return reader, size, r.sourceError(src, err)
}

// progressReader restarts the watchdog of a request with every read.
type progressReader struct {
	io.Reader
	r *request
}

func (p progressReader) Read(b []byte) (int, error) {
	p.r.progress()
	return p.Reader.Read(b)
}

// objectCopy is a CopyObject in progress.
type objectCopy struct {
	*request
	src                         *copySource
	requested                   wire.PutObject
	algorithm                   checksum.Algorithm // empty to keep that of the source
	replaceHeaders, replaceTags bool

	source, result *wire.BucketObject
}

// copyObject serves CopyObject.
func (r *request) copyObject() error {
	c := &objectCopy{request: r}
	if err := c.parse(); err != nil {
		return err
	}
	if err := r.keepAlive(c.run); err != nil {
		return err
	}
	r.describeNew(c.result)
	r.setSourceVersion(c.source)
	x := newXML("CopyObjectResult")
	x.time("LastModified", c.result.Modified)
	x.etag(c.result.Info.ETag)
	x.checksum(c.result.Info.Checksum)
	return r.sendXML(x)
}

func (r *request) setSourceVersion(o *wire.BucketObject) {
	if o.Versioned {
		r.set("x-amz-copy-source-version-id", formatVersion(o.Version))
	}
}

func (c *objectCopy) parse() (err error) {
	if c.header["X-Amz-Copy-Source-Range"] != nil {
		return headerNotImplemented("X-Amz-Copy-Source-Range")
	}
	if c.replaceHeaders, err = c.replaces("metadata"); err != nil {
		return err
	}
	if c.replaceTags, err = c.replaces("tagging"); err != nil {
		return err
	}
	if c.algorithm, err = checksum.Parse(c.header.Get("X-Amz-Checksum-Algorithm")); err != nil {
		return err
	}
	if c.requested, err = c.newObject(); err != nil {
		return err
	}
	if !c.replaceTags {
		c.requested.Info.Tags = nil
	}
	if c.src, err = c.findSource(); err != nil {
		return err
	}
	return c.authorizeNew(&c.requested)
}

// replaces evaluates the directive for "metadata" or "tagging".
func (c *objectCopy) replaces(subject string) (bool, error) {
	name := "x-amz-" + subject + "-directive"
	value := c.header.Get(name)
	if value != "" && value != "COPY" && value != "REPLACE" {
		return false, invalidArgument(name, value, "Unknown "+subject+" directive.")
	}
	return value == "REPLACE", nil
}

func (c *objectCopy) run() error {
	o, err := c.src.bucket.Head(c.ctx, c.src.lookup())
	if err != nil {
		return c.sourceError(c.src, err)
	}
	if err := c.checkSource(c.src, o); err != nil {
		return err
	}
	if c.src.bucketName == c.bucketName && c.src.key == c.key && c.src.version == wire.LatestVersion && !c.changesSomething() {
		return s3err.InvalidRequest.New("This copy request is illegal because it is trying to copy an object to itself " +
			"without changing the object's metadata, storage class, website redirect location or encryption attributes.")
	}
	if o.Size >= bucket.CloneMin && (c.algorithm == "" || string(c.algorithm) == o.Info.Checksum.Algorithm) {
		c.allowFor(o.Size)
		staged, err := c.bucket.Clone(c.ctx, c.key, o)
		if err == nil {
			return c.publishClone(staged, o)
		}
		if !errors.Is(err, bucket.ErrChanged) && !errors.Is(err, ashlar.CrossVolume) && !errors.Is(err, ashlar.TooManyLinks) {
			return err
		}
	}
	return c.copyData()
}

func (c *objectCopy) changesSomething() bool {
	return c.replaceHeaders || c.algorithm != "" || c.header["X-Amz-Storage-Class"] != nil || c.header.Get(redirectHeader) != "" ||
		c.header[encryptionHeader] != nil
}

// publishClone publishes a clone. It keeps the ETag, the checksum and the parts of its source, because
// new ones would take a pass over the data.
func (c *objectCopy) publishClone(staged *bucket.Staged, source *wire.BucketObject) error {
	defer staged.Discard()
	m, err := c.metadata(source)
	if err != nil {
		return err
	}
	m.Info.ETag, m.Info.Checksum, m.Info.Parts, m.PartTable = source.Info.ETag, source.Info.Checksum, source.Info.Parts, source.PartTable
	c.result, err = c.publish(staged, m)
	return err
}

func (c *objectCopy) copyData() error {
	reader, size, err := c.openSource(c.src, "")
	if err != nil {
		return err
	}
	defer reader.Close()
	m, err := c.metadata(reader.Object)
	if err != nil {
		return err
	}
	inherited, _ := checksum.Parse(reader.Object.Info.Checksum.Algorithm) // an unknown one gives the default
	want := checksum.Request{Algorithm: cmp.Or(c.algorithm, inherited)}
	c.result, err = c.store(m, progressReader{reader, c.request}, int64(size), want, noTrailer)
	return err
}

// metadata notes the version that is copied, and returns the metadata of the copy.
func (c *objectCopy) metadata(source *wire.BucketObject) (wire.PutObject, error) {
	c.source = source
	m := c.requested
	m.Source = source.Inode
	if !c.replaceHeaders { // the redirect location and the ACL are never copied
		isRedirect := func(h wire.Pair) bool { return h.Name == redirectHeader }
		m.Info.Headers = slices.DeleteFunc(slices.Clone(source.Info.Headers), isRedirect)
		if i := slices.IndexFunc(c.requested.Info.Headers, isRedirect); i >= 0 {
			m.Info.Headers = append(m.Info.Headers, c.requested.Info.Headers[i])
		}
		m.Info.SetPublic(c.requested.Info.Public())
	}
	if c.replaceTags || len(source.Info.Tags) == 0 {
		return m, nil
	}
	m.Info.Tags = source.Info.Tags
	read := permission{action: actionGetTags, key: c.src.key, version: c.src.version, object: source}
	if c.src.version != wire.LatestVersion {
		read.action = actionGetVersionTags
	}
	if !c.allows(c.src.config, read) {
		return m, errAccessDenied
	}
	return m, c.authorizeNew(&m)
}
