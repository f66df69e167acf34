package s3

import (
	"cmp"
	"encoding/base64"
	"hash"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// createUpload serves CreateMultipartUpload.
func (r *request) createUpload() error {
	m, err := r.newObject()
	if err != nil {
		return err
	}
	if err := r.authorizeNew(&m); err != nil {
		return err
	}
	if r.caller == nil {
		return s3err.AccessDenied.New("Anonymous users cannot initiate multipart uploads. Please authenticate.")
	}
	if m.Info.Checksum, err = uploadChecksum(r.header); err != nil {
		return err
	}
	if err := r.mayCommit(); err != nil {
		return err
	}
	u, err := r.bucket.BeginUpload(r.ctx, wire.BeginUpload{Key: r.key, Info: m.Info, Lock: m.Lock})
	if err != nil {
		return err
	}
	r.setIf("x-amz-checksum-algorithm", m.Info.Checksum.Algorithm)
	r.setIf("x-amz-checksum-type", m.Info.Checksum.Type)
	r.setAbortDate(u)
	x := newXML("InitiateMultipartUploadResult")
	x.text("Bucket", r.bucketName)
	x.text("Key", r.key)
	x.text("UploadId", formatID(uint64(u.ID)))
	return r.sendXML(x)
}

// uploadChecksum returns the algorithm and the type that a client chooses for an upload. If it chooses
// none, the parts get defaultChecksum, which only the complete object shows.
func uploadChecksum(h http.Header) (wire.Checksum, error) {
	algorithm, err := checksum.Parse(h.Get("X-Amz-Checksum-Algorithm"))
	if err != nil {
		return wire.Checksum{}, err
	}
	typ, err := checksumType(h)
	switch {
	case err != nil:
	case algorithm != "":
		typ, err = algorithm.MultipartType(typ)
	case typ != "":
		err = s3err.InvalidRequest.New("The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.")
	}
	return wire.Checksum{Algorithm: string(algorithm), Type: typ}, err
}

func checksumType(h http.Header) (string, error) {
	typ := strings.ToUpper(h.Get("X-Amz-Checksum-Type"))
	if typ != "" && typ != checksum.FullObject && typ != checksum.Composite {
		return "", s3err.InvalidRequest.New("Value for x-amz-checksum-type header is invalid.")
	}
	return typ, nil
}

func (r *request) setAbortDate(u *wire.Upload) {
	if date, rule := r.config.lifecycle.AbortDate(r.key, time.Unix(0, u.Began)); rule != "" {
		r.set("x-amz-abort-date", date.UTC().Format(http.TimeFormat))
		r.set("x-amz-abort-rule-id", rule)
	}
}

// partTarget returns the upload and the part number that the request names.
func (r *request) partTarget() (id ashlar.Inode, number uint32, err error) {
	if number, err = r.partNumber(); err == nil {
		id, err = r.uploadID()
	}
	return id, number, err
}

// uploadPart serves UploadPart.
func (r *request) uploadPart() error {
	id, number, err := r.partTarget()
	if err != nil {
		return err
	}
	body, want, err := r.dataBody()
	if err != nil {
		return err
	}
	if body.Size == bucket.UnknownSize {
		return errMissingLength
	}
	part, err := r.bucket.BeginPart(r.ctx, r.key, id, number, uint64(body.Size))
	if err != nil {
		return err
	}
	defer part.Discard()
	// Only a checksum of the full object can do without the client's checksums of the parts.
	chosen := part.Upload.Info.Checksum
	if chosen.Algorithm != "" && chosen.Algorithm != string(want.Algorithm) && (want.Algorithm != "" || chosen.Type == checksum.Composite) {
		return s3err.InvalidRequest.New("Checksum Type mismatch occurred, expected checksum Type: %s, actual checksum Type: %s",
			strings.ToLower(chosen.Algorithm), cmp.Or(strings.ToLower(string(want.Algorithm)), "null"))
	}
	etag, shown, err := r.storePart(part, body, body.Size, want, body.Trailer)
	if err != nil {
		return err
	}
	r.set("ETag", quoted(etag))
	r.setChecksum(shown)
	return r.sendStatus(http.StatusOK)
}

// storePart writes and commits a part. It returns the ETag, and the checksum that the client has asked for.
func (r *request) storePart(part *bucket.Part, body io.Reader, size int64, want checksum.Request, trailer func(string) string) (etag string, shown wire.Checksum, err error) {
	chosen := checksum.Algorithm(part.Upload.Info.Checksum.Algorithm)
	shown.Algorithm = string(cmp.Or(want.Algorithm, chosen))
	kept := cmp.Or(chosen, defaultChecksum)
	want.Algorithm = cmp.Or(want.Algorithm, kept)
	digests := checksum.NewReader(body, size, want, trailer)
	var second hash.Hash // if the client's algorithm is not that of the upload
	if body = digests; want.Algorithm != kept {
		second = kept.New()
		body = io.TeeReader(digests, second)
	}
	r.allowFor(uint64(size))
	if err := part.Write(r.ctx, body); err != nil {
		return "", shown, err
	}
	r.bytes = uint64(size)
	etag, value := digests.ETag(), digests.Value()
	if shown.Algorithm != "" {
		shown.Value = value
	}
	if second != nil {
		value = base64.StdEncoding.EncodeToString(second.Sum(nil))
	}
	r.allowFor(0)
	if err := r.mayCommit(); err != nil {
		return "", shown, err
	}
	return etag, shown, part.Commit(r.ctx, etag, value)
}

// copyPart serves UploadPartCopy.
func (r *request) copyPart() error {
	number, err := r.partNumber()
	if err != nil {
		return err
	}
	src, err := r.findSource()
	if err != nil {
		return err
	}
	id, err := r.uploadID()
	if err != nil {
		return err
	}
	reader, size, err := r.openSource(src, r.header.Get("X-Amz-Copy-Source-Range"))
	if err != nil {
		return err
	}
	defer reader.Close()
	if size > uploadMax {
		return s3err.InvalidRequest.New("The specified copy source is larger than the maximum allowable size for a copy source: %d", int64(uploadMax))
	}
	part, err := r.bucket.BeginPart(r.ctx, r.key, id, number, size)
	if err != nil {
		return err
	}
	defer part.Discard()
	part.Source = reader.Object.Inode
	r.setSourceVersion(reader.Object)
	x := newXML("CopyPartResult")
	err = r.keepAlive(func() error {
		etag, shown, err := r.storePart(part, progressReader{reader, r}, int64(size), checksum.Request{}, noTrailer)
		x.time("LastModified", r.now().UnixNano())
		x.etag(etag)
		x.checksum(shown)
		return err
	})
	if err != nil {
		return err
	}
	return r.sendXML(x)
}

// abortUpload serves AbortMultipartUpload.
func (r *request) abortUpload() error {
	id, err := r.uploadID()
	if err != nil {
		return err
	}
	if date := r.header["X-Amz-If-Match-Initiated-Time"]; date != nil {
		u, err := r.bucket.Parts(r.ctx, r.key, id, 0, 0)
		if err != nil {
			return err
		}
		if t, ok := parseDate(date); !ok || t != u.Began/int64(time.Second) {
			return errPrecondition.With("Condition", "x-amz-if-match-initiated-time")
		}
	}
	if err := r.mayCommit(); err != nil {
		return err
	}
	if err := r.bucket.AbortUpload(r.ctx, r.key, id); err != nil {
		return err
	}
	return r.sendStatus(http.StatusNoContent)
}

// listParts serves ListParts.
func (r *request) listParts() error {
	limit, err := parseCount("max-parts", r.query.Get("max-parts"), pageMax)
	if err != nil {
		return err
	}
	after, err := parseCount("part-number-marker", r.query.Get("part-number-marker"), 0)
	if err != nil {
		return err
	}
	id, err := r.uploadID()
	if err != nil {
		return err
	}
	limit = min(limit, pageMax)
	u, err := r.bucket.Parts(r.ctx, r.key, id, after, limit)
	if err != nil {
		return err
	}
	r.setAbortDate(u)
	x, owner := newXML("ListPartsResult"), r.snapshot.ownerOf(r.config)
	x.text("Bucket", r.bucketName)
	x.text("Key", r.key)
	x.text("UploadId", formatID(uint64(id)))
	x.owner("Initiator", owner)
	x.owner("Owner", owner)
	x.text("StorageClass", storageClass)
	x.checksumKind(u.Info.Checksum)
	x.number("PartNumberMarker", uint64(after))
	next := uint32(0)
	if n := len(u.Parts); n > 0 {
		next = u.Parts[n-1].Number
	}
	x.number("NextPartNumberMarker", uint64(next))
	x.number("MaxParts", uint64(limit))
	x.flag("IsTruncated", u.More && limit > 0)
	for _, p := range u.Parts {
		x.open("Part")
		x.number("PartNumber", uint64(p.Number))
		x.time("LastModified", p.Modified)
		x.etag(p.ETag)
		x.number("Size", p.Size)
		if algorithm := u.Info.Checksum.Algorithm; algorithm != "" {
			x.checksum(wire.Checksum{Algorithm: algorithm, Value: p.Checksum})
		}
		x.close("Part")
	}
	return r.sendXML(x)
}
