package s3test

import (
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
)

// Bucket has the common operations on one bucket. The header arguments are pairs of names and
// values, such as "If-None-Match", "*". Errors are as for Client.Do.
type Bucket struct {
	Client *Client
	Name   string
}

// Bucket returns the operations on a bucket.
func (c *Client) Bucket(name string) Bucket { return Bucket{c, name} }

func (b Bucket) do(ctx context.Context, method, key string, query url.Values, body []byte, header ...string) (*Response, error) {
	return b.Client.Do(ctx, Request{Method: method, Bucket: b.Name, Key: key, Query: query, Header: Header(header...), Body: body})
}

// decode decodes an XML response into v. A long operation can fail after it has sent status 200.
func (r *Response) decode(v any) error {
	var root struct{ XMLName xml.Name }
	if err := xml.Unmarshal(r.Body, &root); err != nil {
		return err
	}
	if root.XMLName.Local == "Error" {
		return r.failure()
	}
	return xml.Unmarshal(r.Body, v)
}

// withETag moves the ETag from the body of a response to its header.
func withETag(r *Response, err error) (*Response, error) {
	if err != nil {
		return r, err
	}
	var result struct{ ETag string }
	err = r.decode(&result)
	r.Header.Set("ETag", result.ETag)
	return r, err
}

// Create creates the bucket.
func (b Bucket) Create(ctx context.Context, header ...string) error {
	_, err := b.do(ctx, http.MethodPut, "", nil, nil, header...)
	return err
}

// Configure sets a subresource of the bucket, such as "versioning" or "lifecycle".
func (b Bucket) Configure(ctx context.Context, subresource, document string) error {
	body := []byte(document)
	_, err := b.do(ctx, http.MethodPut, "", url.Values{subresource: {""}}, body, "Content-MD5", checksum.MD5.Sum(body))
	return err
}

// Put writes an object.
func (b Bucket) Put(ctx context.Context, key string, data []byte, header ...string) (*Response, error) {
	return b.do(ctx, http.MethodPut, key, nil, data, header...)
}

// Get reads the current object.
func (b Bucket) Get(ctx context.Context, key string, header ...string) (*Response, error) {
	return b.do(ctx, http.MethodGet, key, nil, nil, header...)
}

// GetVersion reads a version.
func (b Bucket) GetVersion(ctx context.Context, key, version string, header ...string) (*Response, error) {
	return b.do(ctx, http.MethodGet, key, url.Values{"versionId": {version}}, nil, header...)
}

// Head reads the metadata of the current object.
func (b Bucket) Head(ctx context.Context, key string, header ...string) (*Response, error) {
	return b.do(ctx, http.MethodHead, key, nil, nil, header...)
}

// Delete deletes the current object.
func (b Bucket) Delete(ctx context.Context, key string, header ...string) (*Response, error) {
	return b.do(ctx, http.MethodDelete, key, nil, nil, header...)
}

// DeleteVersion deletes a version permanently.
func (b Bucket) DeleteVersion(ctx context.Context, key, version string, header ...string) (*Response, error) {
	return b.do(ctx, http.MethodDelete, key, url.Values{"versionId": {version}}, nil, header...)
}

// Copy copies an object of any bucket to a key.
func (b Bucket) Copy(ctx context.Context, key, fromBucket, fromKey string, header ...string) (*Response, error) {
	source := Request{Bucket: fromBucket, Key: fromKey}
	return withETag(b.do(ctx, http.MethodPut, key, nil, nil, append([]string{"X-Amz-Copy-Source", source.path()}, header...)...))
}

// Object is an entry of a listing.
type Object struct {
	Key          string
	ETag         string // without quotes
	Size         int64
	LastModified time.Time
	VersionID    string `xml:"VersionId"`
	IsLatest     bool
	Marker       bool `xml:"-"` // a delete marker
}

// Page is a page of a listing.
type Page struct {
	Objects  []Object
	Prefixes []string
	// Next is the query for the following page, or nil after the last page.
	Next url.Values
}

// Page returns one page of ListObjectsV2. If the query has "versions", it lists the versions.
func (b Bucket) Page(ctx context.Context, query url.Values) (*Page, error) {
	q := url.Values{}
	maps.Copy(q, query)
	if !q.Has("versions") {
		q.Set("list-type", "2")
	}
	r, err := b.do(ctx, http.MethodGet, "", q, nil)
	if err != nil {
		return nil, err
	}
	var result struct {
		IsTruncated   bool
		Token         string   `xml:"NextContinuationToken"`
		KeyMarker     string   `xml:"NextKeyMarker"`
		VersionMarker string   `xml:"NextVersionIdMarker"`
		Prefixes      []string `xml:"CommonPrefixes>Prefix"`
		Elements      []struct {
			XMLName xml.Name
			Object
		} `xml:",any"`
	}
	if err := r.decode(&result); err != nil {
		return nil, err
	}
	page := &Page{Prefixes: result.Prefixes}
	for _, e := range result.Elements {
		if name := e.XMLName.Local; name == "Contents" || name == "Version" || name == "DeleteMarker" {
			e.ETag, e.Marker = strings.Trim(e.ETag, `"`), name == "DeleteMarker"
			page.Objects = append(page.Objects, e.Object)
		}
	}
	if result.IsTruncated {
		for name, value := range map[string]string{"continuation-token": result.Token, "key-marker": result.KeyMarker, "version-id-marker": result.VersionMarker} {
			if q.Del(name); value != "" {
				q.Set(name, value)
			}
		}
		page.Next = q
	}
	return page, nil
}

func (b Bucket) all(ctx context.Context, query url.Values) (objects []Object, err error) {
	for query != nil {
		page, err := b.Page(ctx, query)
		if err != nil {
			return nil, err
		}
		objects, query = append(objects, page.Objects...), page.Next
	}
	return objects, nil
}

// List returns all current objects with a prefix.
func (b Bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	return b.all(ctx, url.Values{"prefix": {prefix}})
}

// Versions returns all versions and delete markers with a prefix.
func (b Bucket) Versions(ctx context.Context, prefix string) ([]Object, error) {
	return b.all(ctx, url.Values{"prefix": {prefix}, "versions": {""}})
}

// Part is an uploaded part.
type Part struct {
	PartNumber int
	ETag       string
}

// BeginUpload starts a multipart upload and returns its ID.
func (b Bucket) BeginUpload(ctx context.Context, key string, header ...string) (string, error) {
	r, err := b.do(ctx, http.MethodPost, key, url.Values{"uploads": {""}}, nil, header...)
	if err != nil {
		return "", err
	}
	var result struct {
		ID string `xml:"UploadId"`
	}
	err = r.decode(&result)
	return result.ID, err
}

// PutPart uploads a part.
func (b Bucket) PutPart(ctx context.Context, key, upload string, number int, data []byte) (Part, error) {
	r, err := b.do(ctx, http.MethodPut, key, url.Values{"uploadId": {upload}, "partNumber": {strconv.Itoa(number)}}, data)
	if err != nil {
		return Part{}, err
	}
	return Part{number, r.ETag()}, nil
}

// CompleteUpload joins the parts into the object.
func (b Bucket) CompleteUpload(ctx context.Context, key, upload string, parts []Part, header ...string) (*Response, error) {
	body := []byte("<CompleteMultipartUpload>")
	for _, p := range parts {
		body = fmt.Appendf(body, `<Part><PartNumber>%d</PartNumber><ETag>"%s"</ETag></Part>`, p.PartNumber, p.ETag)
	}
	body = append(body, "</CompleteMultipartUpload>"...)
	return withETag(b.do(ctx, http.MethodPost, key, url.Values{"uploadId": {upload}}, body, header...))
}

// AbortUpload ends a multipart upload.
func (b Bucket) AbortUpload(ctx context.Context, key, upload string) error {
	_, err := b.do(ctx, http.MethodDelete, key, url.Values{"uploadId": {upload}}, nil)
	return err
}
