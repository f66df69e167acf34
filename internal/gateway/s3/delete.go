package s3

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	deleteKeysMax = 1000 // in one DeleteObjects
	// deleteConcurrency is how many of its deletions run at once. They share commits of the masters.
	deleteConcurrency = 32
)

// deletion is one object to delete, as DeleteObjects lists it. The last three fields are preconditions.
type deletion struct {
	Key              string
	VersionID        string `xml:"VersionId"`
	ETag             *string
	Size             string
	LastModifiedTime string
	Unknown          s3xml.Unknown `xml:",any"`
}

// deleteObject serves DeleteObject.
func (r *request) deleteObject() error {
	d := deletion{Key: r.key, Size: r.header.Get("X-Amz-If-Match-Size"), LastModifiedTime: r.header.Get("X-Amz-If-Match-Last-Modified-Time")}
	if values := r.header["If-Match"]; values != nil {
		d.ETag = &values[0]
	}
	o, err := r.delete(r.bucket, &d, r.version)
	if err != nil {
		return err
	}
	if o.Marker {
		r.set("x-amz-delete-marker", "true")
	}
	if r.version != wire.LatestVersion {
		r.set("x-amz-version-id", r.query.Get("versionId"))
	} else if o.Marker {
		r.setVersion(o)
	}
	return r.sendStatus(http.StatusNoContent)
}

// delete carries out an authorized deletion.
func (r *request) delete(b *bucket.Bucket, d *deletion, version wire.VersionID) (*wire.BucketObject, error) {
	m := wire.DeleteObject{Key: d.Key, Version: version, Bypass: r.bypasses(d.Key, version)}
	if d.ETag != nil {
		m.If.ETag = requiredETag(*d.ETag)
	}
	if d.Size != "" || d.LastModifiedTime != "" {
		// The masters compare neither. They verify that the object is still the one that matched.
		o, err := b.Head(r.ctx, wire.GetObject{Key: d.Key, Version: version})
		switch {
		case isMissing(err, wire.SubjectKey) || isMissing(err, wire.SubjectVersion):
			return &wire.BucketObject{}, nil
		case err != nil:
			return nil, err
		case o.Marker && version == wire.LatestVersion:
			return &wire.BucketObject{}, nil
		case !d.matches(o):
			return nil, errPrecondition
		case !o.Marker:
			m.If.Modified = o.Modified
		}
	}
	if err := r.mayCommit(); err != nil {
		return nil, err
	}
	return b.Delete(r.ctx, m)
}

// matches tests the preconditions on the size and the time. A malformed one is false.
func (d *deletion) matches(o *wire.BucketObject) bool {
	if d.Size != "" && d.Size != strconv.FormatUint(o.Size, 10) {
		return false
	}
	t, ok := parseDate([]string{d.LastModifiedTime})
	return d.LastModifiedTime == "" || ok && t == o.Modified/int64(time.Second)
}

// deleteRequest is the body of DeleteObjects.
type deleteRequest struct {
	Quiet   bool
	Objects []deletion    `xml:"Object"`
	Unknown s3xml.Unknown `xml:",any"`
}

func parseDeleteRequest(data []byte) (*deleteRequest, error) {
	var d deleteRequest
	if err := s3xml.Decode(data, "Delete", &d); err != nil {
		return nil, err
	}
	if len(d.Objects) == 0 || len(d.Objects) > deleteKeysMax {
		return nil, errMalformedXML
	}
	for _, o := range d.Objects {
		if o.Key == "" {
			return nil, s3err.UserKeyMustBeSpecified.New("The request must specify a key for each object.")
		}
		if err := o.Unknown.Check(); err != nil {
			return nil, err
		}
	}
	return &d, d.Unknown.Check()
}

// deleteObjects serves DeleteObjects.
func (r *request) deleteObjects() error {
	if r.config.policy == nil && !r.caller.knows(r.config) {
		return errAccessDenied
	}
	want, err := checksum.FromHeader(r.header)
	if err != nil {
		return err
	}
	if want.MD5 == nil && want.Algorithm == "" {
		return s3err.InvalidRequest.New("Missing required header for this request: Content-MD5 OR x-amz-checksum-*")
	}
	data, err := r.readVerified(listDocumentMax, want)
	if err != nil {
		return err
	}
	req, err := parseDeleteRequest(data)
	if err != nil {
		return err
	}
	results, err := r.deleteAll(req.Objects)
	if err != nil {
		return err
	}
	x := newXML("DeleteResult")
	for i, res := range results {
		if res.refusal != nil || !req.Quiet {
			res.write(x, &req.Objects[i])
		}
	}
	return r.sendXML(x)
}

type deleteResult struct {
	object  *wire.BucketObject
	refusal *s3err.Error
}

// deleteAll runs the deletions concurrently. A temporary error fails the whole request, because SDKs
// retry that but not the error of one key.
func (r *request) deleteAll(list []deletion) ([]deleteResult, error) {
	results := make([]deleteResult, len(list))
	g, failed := errgroup.WithContext(r.ctx)
	g.SetLimit(deleteConcurrency)
	for i := range list {
		g.Go(func() error {
			if err := failed.Err(); err != nil {
				return err
			}
			o, err := r.deleteListed(&list[i])
			r.progress()
			if err == nil {
				results[i].object = o
				return nil
			}
			if isTemporary(err) || errors.Is(err, errHungUp) || isMissing(err, wire.SubjectBucket) {
				return err
			}
			results[i].refusal = r.explain(err)
			return nil
		})
	}
	return results, g.Wait()
}

func (r *request) deleteListed(d *deletion) (_ *wire.BucketObject, err error) {
	if err := checkKey(d.Key); err != nil {
		return nil, err
	}
	p := permission{action: actionDelete, key: d.Key}
	if d.VersionID != "" {
		if p.version, err = parseVersion(d.VersionID); err != nil {
			return nil, s3err.NoSuchVersion.New("The specified version does not exist.")
		}
		p.action = actionDeleteVersion
	}
	b, err := r.view(r.config, p)
	if err != nil {
		return nil, err
	}
	return r.delete(b, d, p.version)
}

func (res deleteResult) write(x *xmlWriter, d *deletion) {
	element := "Deleted"
	if res.refusal != nil {
		element = "Error"
	}
	x.open(element)
	x.text("Key", d.Key)
	x.textIf("VersionId", d.VersionID)
	if res.refusal != nil {
		x.text("Code", res.refusal.Code.Name)
		x.text("Message", res.refusal.Message)
	} else if res.object.Marker {
		x.flag("DeleteMarker", true)
		x.text("DeleteMarkerVersionId", formatVersion(res.object.Version))
	}
	x.close(element)
}
