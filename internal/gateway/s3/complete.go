package s3

import (
	"cmp"
	"encoding/xml"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// partSizeMin is the least size of every part but the last.
	partSizeMin = 5 << 20
	// completeAttemptsMax bounds how often a completion starts again because the upload has changed.
	completeAttemptsMax = 8
)

// listedPart is a part as CompleteMultipartUpload lists it.
type listedPart struct {
	number    uint32
	etag      string
	algorithm checksum.Algorithm
	checksum  string
}

// parsePartList parses the body of CompleteMultipartUpload.
func parsePartList(data []byte) ([]listedPart, error) {
	var doc struct {
		Parts []struct {
			PartNumber *int32
			ETag       *string
			Others     []struct {
				XMLName xml.Name
				Value   string `xml:",chardata"`
			} `xml:",any"`
		} `xml:"Part"`
	}
	if err := s3xml.Decode(data, "CompleteMultipartUpload", &doc); err != nil {
		return nil, err
	}
	if len(doc.Parts) == 0 || len(doc.Parts) > wire.PartsMax {
		return nil, errMalformedXML
	}
	list := make([]listedPart, len(doc.Parts))
	for i, p := range doc.Parts {
		switch {
		case p.PartNumber == nil || p.ETag == nil:
			return nil, errMalformedXML
		case *p.PartNumber < 1:
			return nil, invalidArgument("PartNumber", strconv.Itoa(int(*p.PartNumber)), "PartNumber must be >= 1")
		case i > 0 && uint32(*p.PartNumber) <= list[i-1].number:
			return nil, s3err.InvalidPartOrder.New("The list of parts was not in ascending order. Parts must be ordered by part number.")
		}
		list[i] = listedPart{number: uint32(*p.PartNumber), etag: unquoted(*p.ETag)}
		for _, e := range p.Others {
			if err := list[i].addChecksum(e.XMLName.Local, e.Value); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}

// addChecksum takes the checksum from an element such as ChecksumCRC32. It ignores other elements,
// because clients send back the entries of ListParts.
func (p *listedPart) addChecksum(element, value string) error {
	name, ok := strings.CutPrefix(element, "Checksum")
	if !ok || name == "" || value == "" {
		return nil
	}
	algorithm, err := checksum.Parse(name)
	if err != nil {
		return err
	}
	if p.algorithm != "" || algorithm.Check(value) != nil {
		return invalidArgument("Checksum", value, "Invalid Base64 or multiple checksums present in request")
	}
	p.algorithm, p.checksum = algorithm, value
	return nil
}

// completion is a CompleteMultipartUpload in progress.
type completion struct {
	*request
	upload    ashlar.Inode
	list      []listedPart
	condition wire.Condition
	// The client's claims about the object. size is -1 if it makes none.
	claimed wire.Checksum
	size    int64

	result *wire.BucketObject
}

// completeUpload serves CompleteMultipartUpload.
func (r *request) completeUpload() error {
	c := &completion{request: r}
	if err := c.parse(); err != nil {
		return err
	}
	if err := r.keepAlive(c.run); err != nil {
		return err
	}
	r.describeNew(c.result)
	x := newXML("CompleteMultipartUploadResult")
	x.text("Location", r.location())
	x.text("Bucket", r.bucketName)
	x.text("Key", r.key)
	x.etag(c.result.Info.ETag)
	x.checksum(c.result.Info.Checksum)
	return r.sendXML(x)
}

func (c *completion) parse() (err error) {
	if c.condition, err = writeCondition(c.header); err != nil {
		return err
	}
	if c.claimed, err = claimedChecksum(c.header); err != nil {
		return err
	}
	c.size = -1
	if value := c.header.Get("X-Amz-Mp-Object-Size"); value != "" {
		if c.size, err = strconv.ParseInt(value, 10, 64); err != nil {
			return s3err.InvalidRequest.New("Value for x-amz-mp-object-size header is invalid: '%s'", value)
		} else if c.size < 0 {
			return s3err.InvalidRequest.New("Value for x-amz-mp-object-size header is less than zero: '%s'", value)
		}
	}
	// The checksum headers describe the object. Only Content-MD5 describes the body.
	want, err := checksum.FromHeader(http.Header{"Content-Md5": c.header["Content-Md5"]})
	if err != nil {
		return err
	}
	data, err := c.readVerified(listDocumentMax, want)
	if err != nil {
		return err
	}
	if c.list, err = parsePartList(data); err != nil {
		return err
	}
	c.upload, err = c.uploadID()
	return err
}

// claimedChecksum returns the checksum of the whole object from the headers. A composite value may
// end in the number of parts.
func claimedChecksum(h http.Header) (c wire.Checksum, err error) {
	if c.Type, err = checksumType(h); err != nil {
		return c, err
	}
	digests := http.Header{}
	for name, values := range h {
		if !strings.HasPrefix(name, "X-Amz-Checksum-") || name == "X-Amz-Checksum-Type" || name == "X-Amz-Checksum-Algorithm" || name == "X-Amz-Checksum-Mode" {
			continue
		}
		c.Value, digests[name] = values[0], values
		if digest, count, ok := strings.Cut(c.Value, "-"); ok {
			if _, ok := parseOffset(count); ok {
				digests[name] = []string{digest}
			}
		}
	}
	want, err := checksum.FromHeader(digests)
	c.Algorithm = string(want.Algorithm)
	return c, err
}

func (c *completion) run() (err error) {
	pause := backoff.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for attempt := 1; ; attempt++ {
		err = c.attempt()
		if isMissing(err, wire.SubjectUpload) {
			return c.findEarlierResult(err)
		}
		if !errors.Is(err, ashlar.Busy) || attempt == completeAttemptsMax || !pause.Wait(c.ctx, c.server.conf.Clock) {
			return err
		}
	}
}

func (c *completion) attempt() error {
	u, err := c.bucket.Parts(c.ctx, c.key, c.upload, 0, wire.PartsMax)
	if err != nil {
		return err
	}
	parts, err := c.selectParts(u)
	if err != nil {
		return err
	}
	m := wire.PutObject{Info: u.Info, Lock: u.Lock, If: c.condition, Revision: u.Revision}
	m.Info.Parts, m.Info.Upload = uint32(len(parts)), u.ID
	m.PartTable = encodePartTable(parts, u.Info.Checksum.Algorithm != "")
	if m.Info.ETag, err = c.etag(); err != nil {
		return err
	}
	if m.Info.Checksum, err = c.objectChecksum(u.Info.Checksum, parts); err != nil {
		return err
	}
	c.allowFor(bucket.CopiedBytes(u, parts))
	staged, err := c.bucket.Assemble(c.ctx, c.key, u, parts)
	if err != nil {
		return err
	}
	c.result, err = c.publish(staged, m)
	return err
}

func (c *completion) etag() (string, error) {
	etags := make([]string, len(c.list))
	for i, p := range c.list {
		etags[i] = p.etag
	}
	return checksum.MultipartETag(etags)
}

// findEarlierResult gives a repeated request the answer of the first, while its object is current.
// Otherwise it returns missing.
func (c *completion) findEarlierResult(missing error) error {
	o, err := c.bucket.Head(c.ctx, wire.GetObject{Key: c.key})
	if isTemporary(err) {
		return err
	}
	if etag, _ := c.etag(); err != nil || o.Info.Upload != c.upload || o.Info.ETag != etag { // a malformed list matches nothing
		return missing
	}
	c.result = o
	return nil
}

// selectParts returns the uploaded parts that the list names.
func (c *completion) selectParts(u *wire.Upload) ([]wire.Part, error) {
	chosen := u.Info.Checksum
	if c.claimed.Type != "" && chosen.Type != "" && c.claimed.Type != chosen.Type {
		return nil, s3err.InvalidRequest.New("The upload was created using the %s checksum mode. The complete request must use the same checksum mode.", chosen.Type)
	}
	parts := make([]wire.Part, len(c.list))
	for i, listed := range c.list {
		n, ok := slices.BinarySearchFunc(u.Parts, listed.number, func(p wire.Part, number uint32) int { return cmp.Compare(p.Number, number) })
		if !ok || u.Parts[n].ETag != listed.etag {
			return nil, c.invalidPart(listed)
		}
		parts[i] = u.Parts[n]
		if err := c.checkPartChecksum(chosen, listed, parts[i]); err != nil {
			return nil, err
		}
	}
	var size uint64
	for i, p := range parts {
		if size += p.Size; p.Size < partSizeMin && i < len(parts)-1 {
			return nil, s3err.EntityTooSmall.New("Your proposed upload is smaller than the minimum allowed size").
				With("ProposedSize", strconv.FormatUint(p.Size, 10)).With("MinSizeAllowed", strconv.FormatUint(partSizeMin, 10)).
				With("PartNumber", strconv.Itoa(int(p.Number))).With("ETag", p.ETag)
		}
	}
	if c.size >= 0 && uint64(c.size) != size {
		return nil, s3err.InvalidRequest.New("The provided 'x-amz-mp-object-size' header value %d does not match what was computed: %d", c.size, size)
	}
	return parts, nil
}

func (c *completion) invalidPart(p listedPart) error {
	return s3err.InvalidPart.New("One or more of the specified parts could not be found.  The part may not have been uploaded, "+
		"or the specified entity tag may not match the part's entity tag.").
		With("UploadId", formatID(uint64(c.upload))).With("PartNumber", strconv.Itoa(int(p.number))).With("ETag", p.etag)
}

func (c *completion) checkPartChecksum(chosen wire.Checksum, listed listedPart, stored wire.Part) error {
	switch {
	case chosen.Algorithm == "": // a checksum in the list was verified when its part arrived, but not kept
	case listed.algorithm == "" && chosen.Type == checksum.Composite:
		return s3err.InvalidRequest.New("The upload was created using a %s checksum. The complete request must include the checksum "+
			"for each part. It was missing for part %d in the request.", strings.ToLower(chosen.Algorithm), listed.number)
	case listed.algorithm == "":
	case string(listed.algorithm) != chosen.Algorithm:
		return s3err.BadDigest.New("The %s you specified for part %d did not match what we received.", strings.ToLower(string(listed.algorithm)), listed.number)
	case listed.checksum != stored.Checksum:
		return c.invalidPart(listed)
	}
	return nil
}

// objectChecksum combines the checksums of the parts, and compares the result with the client's claim.
// Like Amazon S3 it ignores the claim if the upload was created without an algorithm.
func (c *completion) objectChecksum(chosen wire.Checksum, parts []wire.Part) (sum wire.Checksum, err error) {
	sum = wire.Checksum{Algorithm: cmp.Or(chosen.Algorithm, string(defaultChecksum)), Type: cmp.Or(chosen.Type, checksum.FullObject)}
	values := make([]checksum.Part, len(parts))
	for i, p := range parts {
		values[i] = checksum.Part{Value: p.Checksum, Size: p.Size}
	}
	if sum.Value, err = checksum.Algorithm(sum.Algorithm).Combine(sum.Type, values); err != nil {
		return sum, err
	}
	digest, _, _ := strings.Cut(sum.Value, "-")
	if claim := c.claimed; chosen.Algorithm != "" && claim.Value != "" && (claim.Algorithm != sum.Algorithm || claim.Value != sum.Value && claim.Value != digest) {
		return sum, s3err.BadDigest.New("The %s you specified did not match the calculated checksum.", claim.Algorithm)
	}
	return sum, nil
}
