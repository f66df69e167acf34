package s3

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of tags.
const (
	objectTagsMax = 10
	bucketTagsMax = 50
	tagKeyMax     = 128 // characters
	tagValueMax   = 256 // characters
)

// xmlTag is a tag in a request.
type xmlTag struct{ Key, Value string }

// parseTagHeader parses the header x-amz-tagging, which has the form of a query.
func parseTagHeader(header string) ([]wire.Pair, error) {
	if header == "" {
		return nil, nil
	}
	values, err := url.ParseQuery(header)
	tags := make([]xmlTag, 0, len(values))
	for key, v := range values {
		if key != "" && len(v) == 1 {
			tags = append(tags, xmlTag{key, v[0]})
		}
	}
	if err != nil || len(tags) != len(values) {
		return nil, invalidArgument("x-amz-tagging", header,
			"The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates.")
	}
	return checkTags(tags, objectTagsMax)
}

// parseTagging parses a Tagging document with at most limit tags.
func parseTagging(data []byte, limit int) ([]wire.Pair, error) {
	var doc struct {
		TagSet *struct {
			Tags    []xmlTag      `xml:"Tag"`
			Unknown s3xml.Unknown `xml:",any"`
		}
	}
	if err := s3xml.Decode(data, "Tagging", &doc); err != nil {
		return nil, err
	}
	if doc.TagSet == nil || len(doc.TagSet.Unknown) > 0 {
		return nil, errMalformedXML
	}
	return checkTags(doc.TagSet.Tags, limit)
}

// checkTags returns valid tags in the order of their keys.
func checkTags(tags []xmlTag, limit int) ([]wire.Pair, error) {
	switch {
	case len(tags) <= limit:
	case limit == objectTagsMax:
		return nil, s3err.BadRequest.New("Object tags cannot be greater than %d", limit)
	default:
		return nil, s3err.BadRequest.New("Bucket tag count cannot be greater than %d", limit)
	}
	slices.SortFunc(tags, func(a, b xmlTag) int { return cmp.Compare(a.Key, b.Key) })
	var pairs []wire.Pair
	for i, t := range tags {
		switch {
		case t.Key == "" || !isTagText(t.Key, tagKeyMax):
			return nil, s3err.InvalidTag.New("The TagKey you have provided is invalid").With("TagKey", t.Key)
		case strings.HasPrefix(t.Key, "aws:"):
			return nil, s3err.InvalidTag.New("Your TagKey cannot be prefixed with aws:").With("TagKey", t.Key)
		case !isTagText(t.Value, tagValueMax):
			return nil, s3err.InvalidTag.New("The TagValue you have provided is invalid").With("TagKey", t.Key).With("TagValue", t.Value)
		case i > 0 && t.Key == tags[i-1].Key:
			return nil, s3err.InvalidTag.New("Cannot provide multiple Tags with the same key").With("TagKey", t.Key)
		}
		pairs = append(pairs, wire.Pair{Name: t.Key, Value: t.Value})
	}
	return pairs, nil
}

func isTagText(s string, limit int) bool {
	return utf8.RuneCountInString(s) <= limit && !strings.ContainsFunc(s, func(c rune) bool {
		return !unicode.In(c, unicode.L, unicode.N, unicode.Z) && !strings.ContainsRune("+-=._:/@", c)
	})
}

func (r *request) readTags(limit int) ([]wire.Pair, error) {
	data, err := r.readDocument(documentMax)
	if err != nil {
		return nil, err
	}
	return parseTagging(data, limit)
}

func (r *request) sendTags(tags []wire.Pair) error {
	x := newXML("Tagging")
	x.open("TagSet")
	for _, t := range tags {
		x.open("Tag")
		x.text("Key", t.Name)
		x.text("Value", t.Value)
		x.close("Tag")
	}
	x.close("TagSet")
	return r.sendXML(x)
}

// getObjectTags serves GetObjectTagging.
func (r *request) getObjectTags() error {
	o, err := r.headObject()
	if err != nil {
		return err
	}
	r.setVersion(o)
	return r.sendTags(o.Info.Tags)
}

// putObjectTags serves PutObjectTagging.
func (r *request) putObjectTags() (err error) {
	p := r.permission()
	if p.tags, err = r.readTags(objectTagsMax); err != nil {
		return err
	}
	if err := r.authorize(p); err != nil {
		return err
	}
	return r.setObject(wire.SetObject{SetTags: true, Tags: p.tags}, http.StatusOK)
}

// deleteObjectTags serves DeleteObjectTagging.
func (r *request) deleteObjectTags() error {
	return r.setObject(wire.SetObject{SetTags: true}, http.StatusNoContent)
}

// setObject changes the version that the request names, and replies with status.
func (r *request) setObject(m wire.SetObject, status int) error {
	if err := r.mayCommit(); err != nil {
		return err
	}
	m.Key, m.Version = r.key, r.version
	o, err := r.bucket.Set(r.ctx, m)
	if err != nil {
		return err
	}
	if err := r.checkNotMarker(o); err != nil {
		return err
	}
	r.setVersion(o)
	return r.sendStatus(status)
}

// getBucketTags serves GetBucketTagging.
func (r *request) getBucketTags() error {
	if len(r.config.Tags) == 0 {
		return s3err.NoSuchTagSet.New("The TagSet does not exist").With("BucketName", r.bucketName)
	}
	var tags []wire.Pair
	for key, value := range r.config.Tags {
		tags = append(tags, wire.Pair{Name: key, Value: value})
	}
	slices.SortFunc(tags, func(a, b wire.Pair) int { return cmp.Compare(a.Name, b.Name) })
	return r.sendTags(tags)
}

// putBucketTags serves PutBucketTagging.
func (r *request) putBucketTags() error {
	tags, err := r.readTags(bucketTagsMax)
	if err != nil {
		return err
	}
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.Tags = tagMap(tags) })
}

// deleteBucketTags serves DeleteBucketTagging.
func (r *request) deleteBucketTags() error {
	return r.configure(http.StatusNoContent, func(b *admin.Bucket) { b.Tags = nil })
}

func tagMap(tags []wire.Pair) map[string]string {
	m := make(map[string]string, len(tags))
	for _, t := range tags {
		m[t.Name] = t.Value
	}
	return m
}
