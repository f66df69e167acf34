package store

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// The methods of bucket use four S3 operations: PutObject, GetObject, ListObjectsV2 and DeleteObject.

func (b *bucket) Create(ctx context.Context, name string, data []byte) error {
	if err := checkName(name); err != nil {
		return err
	}
	return describe(b, "write", name, b.create(ctx, name, data))
}

func (b *bucket) create(ctx context.Context, name string, data []byte) error {
	// Some servers ignore If-None-Match, so look first. The condition only closes the race. A name
	// that contains the checksum of the data needs no look, because no other data can have it.
	digest := sha256.Sum256(data)
	if !strings.Contains(name, hex.EncodeToString(digest[:])) {
		if _, err := b.read(ctx, name, 0, 1); err == nil {
			return b.checkSame(ctx, name, data)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	sum := md5.Sum(data) // a bucket with object lock requires a checksum
	put := request{method: http.MethodPut, key: b.prefix + name, body: data, digest: &digest, header: http.Header{
		"Content-Md5":   {base64.StdEncoding.EncodeToString(sum[:])},
		"Content-Type":  {"application/octet-stream"},
		"If-None-Match": {"*"},
	}}
	if !b.unconditional.Load() {
		switch _, err := b.do(ctx, put); {
		case statusOf(err) == http.StatusPreconditionFailed: // another writer, or an attempt whose response was lost
			return b.checkSame(ctx, name, data)
		case isUnsupported(err):
			b.unconditional.Store(true)
		default:
			return err
		}
	}
	put.header.Del("If-None-Match")
	_, err := b.do(ctx, put)
	return err
}

func (b *bucket) checkSame(ctx context.Context, name string, data []byte) error {
	existing, err := b.read(ctx, name, 0, int64(len(data))+1)
	if err != nil {
		return err
	}
	return checkSame(existing, data)
}

func (b *bucket) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	data, err := b.read(ctx, name, offset, length)
	return data, describe(b, "read", name, err)
}

func (b *bucket) read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	get := request{method: http.MethodGet, key: b.prefix + name, offset: offset, length: length}
	if length >= 0 {
		get.header = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+max(length, 1)-1)}}
	} else if offset > 0 {
		get.header = http.Header{"Range": {fmt.Sprintf("bytes=%d-", offset)}}
	}
	data, err := b.do(ctx, get)
	if statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return data[:available(int64(len(data)), 0, length)], nil
}

// archiveClasses are the storage classes whose objects must be retrieved before they can be read.
// GLACIER_IR and Google's ARCHIVE are readable at once.
var archiveClasses = []string{"GLACIER", "DEEP_ARCHIVE"}

// listPage is the response to ListObjectsV2.
type listPage struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	IsTruncated           bool
	NextContinuationToken string
	Contents              []struct {
		Key, StorageClass string
		Size              int64
	}
}

func (b *bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	var objects []Object
	query := url.Values{"list-type": {"2"}, "prefix": {b.prefix + prefix}}
	for {
		body, err := b.do(ctx, request{method: http.MethodGet, query: query})
		if err != nil {
			return nil, describe(b, "list", prefix, err)
		}
		var page listPage
		if err := xml.Unmarshal(body, &page); err != nil {
			return nil, describe(b, "list", prefix, fmt.Errorf("%s did not return an S3 listing: check the endpoint (%w)", b.config.Endpoint, err))
		}
		for _, c := range page.Contents {
			if name, ok := strings.CutPrefix(c.Key, b.prefix); ok && listed(name, prefix) {
				objects = append(objects, Object{Name: name, Size: c.Size, Archived: slices.Contains(archiveClasses, c.StorageClass)})
			}
		}
		if !page.IsTruncated {
			slices.SortFunc(objects, byName)
			return objects, nil
		}
		if token := page.NextContinuationToken; token == "" || token == query.Get("continuation-token") {
			return nil, describe(b, "list", prefix, errors.New("the server truncated the listing without a new continuation token: it must support ListObjectsV2"))
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}

// Delete names no version. In a bucket with versioning or object lock it only adds a delete marker.
func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	_, err := b.do(ctx, request{method: http.MethodDelete, key: b.prefix + name})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return describe(b, "delete", name, err)
}
