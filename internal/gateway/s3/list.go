package s3

import (
	"net/url"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// pageMax is the most entries in a page of any listing of a bucket or an upload.
	pageMax = wire.ObjectPageMax
	// entryBytes is about the size of the XML of an entry, without its key.
	entryBytes = 400
)

// listing is a page of ListObjects, ListObjectVersions or ListMultipartUploads.
type listing struct {
	*xmlWriter
	wire.ListObjects
	page        *wire.ObjectPage
	encoded     bool // keys are URL-encoded
	bucketOwner owner
}

// newListing parses the parameters that all listings have. limitName is the parameter for the page size.
func (r *request) newListing(root string, of wire.Listing, limitName string) (*listing, error) {
	limit, err := parseCount(limitName, r.query.Get(limitName), pageMax)
	if err != nil {
		return nil, err
	}
	encoding := r.query["encoding-type"]
	if encoding != nil && !strings.EqualFold(encoding[0], "url") {
		return nil, invalidArgument("encoding-type", encoding[0], "Invalid Encoding Method specified in Request")
	}
	return &listing{
		xmlWriter:   newXML(root),
		ListObjects: wire.ListObjects{Of: of, Prefix: r.query.Get("prefix"), Delimiter: r.query.Get("delimiter"), Limit: min(limit, pageMax), Brief: true},
		encoded:     encoding != nil, bucketOwner: r.snapshot.ownerOf(r.config),
	}, nil
}

// fetch reads the page, and writes the elements that all listings have.
func (l *listing) fetch(r *request) (err error) {
	m := l.ListObjects
	if len(m.After) > wire.KeyMax { // the same keys follow the shortened marker
		m.After, m.AfterVersion = m.After[:wire.KeyMax], 0
	}
	if len(m.Delimiter) > wire.KeyMax {
		m.Delimiter = ""
	}
	l.page = new(wire.ObjectPage)
	if m.Limit > 0 && len(m.Prefix) <= wire.KeyMax {
		if l.page, err = r.bucket.List(r.ctx, m); err != nil {
			return err
		}
	}
	l.buf = slices.Grow(l.buf, len(l.page.Objects)*(entryBytes+len(m.Prefix)))
	if m.Of == wire.ListUploads {
		l.text("Bucket", r.bucketName)
		l.number("MaxUploads", uint64(l.Limit))
	} else {
		l.text("Name", r.bucketName)
		l.number("MaxKeys", uint64(l.Limit))
	}
	l.key("Prefix", l.Prefix)
	if l.Delimiter != "" {
		l.key("Delimiter", l.Delimiter)
	}
	if l.encoded {
		l.text("EncodingType", "url")
	}
	l.flag("IsTruncated", l.page.More)
	return nil
}

// key writes a key or a part of one.
func (l *listing) key(name, value string) {
	if l.encoded {
		value = urlEncode(value)
	}
	l.text(name, value)
}

// last returns the last key or common prefix of the page. The version is 0 for a prefix.
func (l *listing) last() (key string, version wire.VersionID) {
	if n := len(l.page.Objects); n > 0 {
		key, version = l.page.Objects[n-1].Key, l.page.Objects[n-1].Version
	}
	if n := len(l.page.Prefixes); n > 0 && l.page.Prefixes[n-1] > key {
		return l.page.Prefixes[n-1], 0
	}
	return key, version
}

// content writes the elements that describe the data of an object.
func (l *listing) content(o *wire.BucketObject) {
	l.etag(o.Info.ETag)
	l.checksumKind(o.Info.Checksum)
	l.number("Size", o.Size)
	l.text("StorageClass", storageClass)
}

func (x *xmlWriter) checksumKind(c wire.Checksum) {
	x.textIf("ChecksumAlgorithm", c.Algorithm)
	x.textIf("ChecksumType", c.Type)
}

func (l *listing) send(r *request) error {
	for _, p := range l.page.Prefixes {
		l.open("CommonPrefixes")
		l.key("Prefix", p)
		l.close("CommonPrefixes")
	}
	return r.sendXML(l.xmlWriter)
}

// listObjects serves ListObjects and ListObjectsV2.
func (r *request) listObjects() error {
	l, err := r.newListing("ListBucketResult", wire.ListCurrent, "max-keys")
	if err != nil {
		return err
	}
	withOwner := true
	switch version := r.query.Get("list-type"); version {
	case "", "1":
		err = l.beginV1(r)
	case "2":
		withOwner, err = strings.EqualFold(r.query.Get("fetch-owner"), "true"), l.beginV2(r)
	default:
		err = invalidArgument("list-type", version, "Invalid List Type specified in Request")
	}
	if err != nil {
		return err
	}
	for i := range l.page.Objects {
		o := &l.page.Objects[i]
		l.open("Contents")
		l.key("Key", o.Key)
		l.time("LastModified", o.Modified)
		l.content(o)
		if withOwner {
			l.owner("Owner", l.bucketOwner)
		}
		l.close("Contents")
	}
	r.set("x-amz-bucket-region", r.region(r.config))
	return l.send(r)
}

func (l *listing) beginV1(r *request) error {
	l.After = r.query.Get("marker")
	if err := l.fetch(r); err != nil {
		return err
	}
	l.key("Marker", l.After)
	if last, _ := l.last(); l.page.More {
		l.key("NextMarker", last)
	}
	return nil
}

// beginV2 begins a page of ListObjectsV2. A continuation token is the URL-encoded last key.
func (l *listing) beginV2(r *request) (err error) {
	start, token := r.query.Get("start-after"), r.query.Get("continuation-token")
	if l.After, err = url.PathUnescape(token); err != nil || urlEncode(l.After) != token {
		return invalidArgument("continuation-token", "", "The continuation token provided is incorrect")
	}
	if token == "" {
		l.After = start
	}
	if err := l.fetch(r); err != nil {
		return err
	}
	if start != "" {
		l.key("StartAfter", start)
	}
	if r.query.Has("continuation-token") {
		l.text("ContinuationToken", token)
	}
	if last, _ := l.last(); l.page.More {
		l.text("NextContinuationToken", urlEncode(last))
	}
	l.number("KeyCount", uint64(len(l.page.Objects)+len(l.page.Prefixes)))
	return nil
}

// listVersions serves ListObjectVersions.
func (r *request) listVersions() error {
	l, err := r.newListing("ListVersionsResult", wire.ListVersions, "max-keys")
	if err != nil {
		return err
	}
	l.After = r.query.Get("key-marker")
	marker := r.query.Get("version-id-marker")
	if marker != "" {
		if l.After == "" {
			return invalidArgument("version-id-marker", marker, "A version-id marker cannot be specified without a key marker.")
		}
		if l.AfterVersion, err = parseVersion(marker); err != nil {
			return invalidArgument("version-id-marker", marker, "Invalid version id specified")
		}
	}
	if err := l.fetch(r); err != nil {
		return err
	}
	l.key("KeyMarker", l.After)
	l.text("VersionIdMarker", marker)
	if key, version := l.last(); l.page.More {
		l.key("NextKeyMarker", key)
		if version != 0 {
			l.text("NextVersionIdMarker", formatVersion(version))
		}
	}
	for i := range l.page.Objects {
		o, element := &l.page.Objects[i], "Version"
		if o.Marker {
			element = "DeleteMarker"
		}
		l.open(element)
		l.key("Key", o.Key)
		l.text("VersionId", formatVersion(o.Version))
		l.flag("IsLatest", o.Latest)
		l.time("LastModified", o.Modified)
		if !o.Marker {
			l.content(o)
		}
		l.owner("Owner", l.bucketOwner)
		l.close(element)
	}
	return l.send(r)
}

// listUploads serves ListMultipartUploads.
func (r *request) listUploads() error {
	l, err := r.newListing("ListMultipartUploadsResult", wire.ListUploads, "max-uploads")
	if err != nil {
		return err
	}
	l.After = r.query.Get("key-marker")
	marker := r.query.Get("upload-id-marker")
	if marker != "" && l.After != "" {
		id, ok := parseID(marker)
		if !ok {
			return invalidArgument("upload-id-marker", marker, "Invalid uploadId marker")
		}
		l.AfterVersion = wire.VersionID(id)
	}
	if err := l.fetch(r); err != nil {
		return err
	}
	l.key("KeyMarker", l.After)
	l.text("UploadIdMarker", marker)
	key, id := l.last()
	l.key("NextKeyMarker", key)
	if id != 0 {
		l.text("NextUploadIdMarker", formatID(uint64(id)))
	}
	for i := range l.page.Objects {
		o := &l.page.Objects[i]
		l.open("Upload")
		l.key("Key", o.Key)
		l.text("UploadId", formatID(uint64(o.Version)))
		l.owner("Initiator", l.bucketOwner)
		l.owner("Owner", l.bucketOwner)
		l.text("StorageClass", storageClass)
		l.time("Initiated", o.Modified)
		l.checksumKind(o.Info.Checksum)
		l.close("Upload")
	}
	return l.send(r)
}
