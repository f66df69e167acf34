package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errNotModified ends a read whose reply is 304.
var errNotModified = errors.New("not modified")

// selection is the part of an object that a GET or HEAD asks for.
type selection struct {
	span
	partial  bool
	parts    int           // of the object, if the request names a part
	checksum wire.Checksum // of exactly these bytes, if there is one
}

// getObject serves GetObject and HeadObject.
func (r *request) getObject() error {
	part, err := r.partNumber()
	if err != nil {
		return err
	}
	if part != 0 && r.header["Range"] != nil {
		return s3err.InvalidRequest.New("Cannot specify both Range header and partNumber query parameter")
	}
	overrides, err := r.overrides()
	if err != nil {
		return err
	}
	var sel selection
	m := wire.GetObject{Key: r.key, Version: r.version, PartTable: part != 0}
	reader, err := r.bucket.Open(r.ctx, m, func(o *wire.BucketObject) (off, n uint64, err error) {
		if err = r.checkReadable(o); err == nil {
			sel, err = r.selectBytes(o, part)
		}
		if r.in.Method == head {
			return 0, 0, err
		}
		return sel.off, sel.n, err
	})
	if err != nil {
		return r.readFailed(err)
	}
	defer reader.Close()

	r.describeObject(reader.Object, sel)
	for _, h := range overrides {
		r.set(h.Name, h.Value)
	}
	status := http.StatusOK
	if sel.partial {
		status = http.StatusPartialContent
		r.set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", sel.off, sel.off+sel.n-1, reader.Object.Size))
	}
	r.status = status
	r.out.WriteHeader(status)
	if r.in.Method != head {
		r.sendData(reader, sel.n)
	}
	return nil
}

// overrides returns the headers that the query parameters response-* ask for.
func (r *request) overrides() (headers []wire.Pair, err error) {
	for name, values := range r.query {
		rest, ok := strings.CutPrefix(name, "response-")
		if !ok {
			continue
		}
		if r.caller == nil {
			return nil, s3err.InvalidRequest.New("Request specific response headers cannot be used for anonymous GET requests.")
		}
		n := len(headers)
		for _, h := range standardHeaders {
			if strings.EqualFold(h, rest) {
				headers = append(headers, wire.Pair{Name: h, Value: values[0]})
			}
		}
		if len(headers) == n {
			return nil, invalidArgument(name, values[0], name+" is not in the set of overridable response headers.")
		}
	}
	return headers, nil
}

// checkReadable tests that a version is an object, and that the conditions of the request hold.
func (r *request) checkReadable(o *wire.BucketObject) error {
	if err := r.checkNotMarker(o); err != nil {
		return err
	}
	if err := r.reauthorize(r.config, r.permission(), o); err != nil {
		return err
	}
	switch failed, unchanged := objectConditions.evaluate(r.header, o); {
	case unchanged:
		r.set("ETag", quoted(o.Info.ETag))
		r.set("Last-Modified", httpTime(o.Modified))
		r.setVersion(o)
		for _, h := range o.Info.Headers {
			if h.Name == "Cache-Control" || h.Name == "Expires" {
				r.set(h.Name, h.Value)
			}
		}
		return errNotModified
	case failed != "":
		return errPrecondition.With("Condition", failed)
	}
	return nil
}

// checkNotMarker refuses an operation on a delete marker.
func (r *request) checkNotMarker(o *wire.BucketObject) error {
	if !o.Marker {
		return nil
	}
	if r.version == wire.LatestVersion && !r.mayLearnAbsence(r.config, r.key) {
		return errAccessDenied
	}
	r.set("x-amz-delete-marker", "true")
	r.setVersion(o)
	if r.version == wire.LatestVersion {
		return noSuchKey(r.key)
	}
	r.set("Allow", del)
	r.set("Last-Modified", httpTime(o.Modified))
	return methodNotAllowed(r.in.Method, "DeleteMarker")
}

// readFailed ends a read that has no content to send.
func (r *request) readFailed(err error) error {
	switch {
	case errors.Is(err, errNotModified):
		return r.sendStatus(http.StatusNotModified)
	case isMissing(err, wire.SubjectKey) && !r.mayLearnAbsence(r.config, r.key):
		return errAccessDenied
	}
	return err
}

// headObject returns the metadata of the version that the request names. That is no delete marker.
func (r *request) headObject() (*wire.BucketObject, error) {
	o, err := r.bucket.Head(r.ctx, wire.GetObject{Key: r.key, Version: r.version})
	if err != nil {
		return nil, r.readFailed(err)
	}
	return o, r.checkNotMarker(o)
}

func (r *request) selectBytes(o *wire.BucketObject, part uint32) (sel selection, err error) {
	sel.span = span{0, o.Size}
	if part != 0 {
		return selectPart(o, int(part))
	}
	if header := r.header["Range"]; header != nil && rangeApplies(r.header, o) {
		if sel.span, sel.partial, err = parseRange(header[0], o.Size); err != nil {
			r.set("Content-Range", "bytes */"+strconv.FormatUint(o.Size, 10))
		}
	}
	if sel.n == o.Size {
		sel.checksum = o.Info.Checksum
	}
	return sel, err
}

func selectPart(o *wire.BucketObject, number int) (selection, error) {
	parts := partsOf(o)
	sel := selection{span: span{0, o.Size}, parts: len(parts), checksum: o.Info.Checksum}
	if count := max(len(parts), 1); number > count {
		return sel, s3err.InvalidPartNumber.New("The requested partnumber is not satisfiable").
			With("PartNumberRequested", strconv.Itoa(number)).With("ActualPartCount", strconv.Itoa(count))
	}
	if len(parts) > 0 {
		sel.span, sel.checksum.Value = parts[number-1].span, parts[number-1].checksum
	}
	sel.partial = sel.n > 0
	return sel, nil
}

// describeObject sets the headers of the reply to a GET or HEAD.
func (r *request) describeObject(o *wire.BucketObject, sel selection) {
	r.set("Accept-Ranges", "bytes")
	r.set("Content-Length", strconv.FormatUint(sel.n, 10))
	r.set("Content-Type", defaultContentType)
	r.set("ETag", quoted(o.Info.ETag))
	r.set("Last-Modified", httpTime(o.Modified))
	for _, h := range o.Info.Headers {
		if isStoredHeader(h.Name) {
			r.set(h.Name, h.Value)
		}
	}
	r.set("x-amz-storage-class", storageClass)
	r.setVersion(o)
	if o.Latest {
		r.setIf("x-amz-expiration", r.config.lifecycle.ExpirationHeader(o))
	}
	if sel.parts > 0 {
		r.set("x-amz-mp-parts-count", strconv.Itoa(sel.parts))
	}
	if strings.EqualFold(r.header.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		r.setChecksum(sel.checksum)
	}
	may := func(action string) bool {
		return r.allows(r.config, permission{action: action, key: r.key, version: r.version, object: o})
	}
	if len(o.Info.Tags) > 0 && may(actionGetTags) {
		r.set("x-amz-tagging-count", strconv.Itoa(len(o.Info.Tags)))
	}
	if o.Lock.Mode != wire.NoRetention && may(actionGetRetention) {
		r.set("x-amz-object-lock-mode", nameOf(retentionModes, o.Lock.Mode))
		r.set("x-amz-object-lock-retain-until-date", formatRetainUntil(o.Lock.Until))
	}
	if o.Lock.LegalHold != wire.LegalHoldUnset && may(actionGetLegalHold) {
		r.set("x-amz-object-lock-legal-hold", nameOf(legalHolds, o.Lock.LegalHold))
	}
}

func (r *request) setVersion(o *wire.BucketObject) {
	if o.Versioned {
		r.set("x-amz-version-id", formatVersion(o.Version))
	}
}

func (r *request) setChecksum(c wire.Checksum) {
	if c.Value != "" {
		r.set(checksum.Algorithm(c.Algorithm).Header(), c.Value)
		r.setIf("x-amz-checksum-type", c.Type)
	}
}

// sendData sends the n bytes of a GET. The status is already set, so an error resets the connection.
func (r *request) sendData(reader *bucket.Reader, n uint64) {
	batched := n <= batchBytesMax && r.in.TLS == nil
	if batched {
		r.conn.beginBatch()
	}
	w := clientWriter{r: r}
	sent, err := reader.WriteTo(&w)
	r.bytes = uint64(sent)
	if batched {
		r.flush()
		err = errors.Join(err, r.conn.endBatch())
	}
	if err == nil {
		return
	}
	if !w.failed && r.in.Context().Err() == nil {
		r.failed = true
		r.server.log.Warn("cannot finish an S3 download; resetting the connection", "bucket", r.bucketName, "key", r.key, "request", r.id, "err", err)
	}
	r.conn.reset()
}

// clientWriter writes the body of a reply, and stops the watchdog while it waits for the client.
type clientWriter struct {
	r      *request
	failed bool
}

func (w *clientWriter) Write(p []byte) (int, error) {
	w.r.watchdog.Stop()
	defer w.r.progress()
	n, err := w.r.out.Write(p)
	w.failed = err != nil
	return n, err
}
