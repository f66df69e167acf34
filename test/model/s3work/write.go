package s3work

import (
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"math"
	"net/http"
	"net/url"

	"github.com/ashlarfs/ashlar/test/model/history"
)

// change writes or deletes a key. A third of the changes have a precondition.
func (w *Worker) change(key string) {
	o := history.Op{Kind: history.ObjectPut, Key: key}
	var condition []string
	if etag, seen := w.etags[key]; seen && w.Rand.IntN(4) == 0 {
		o.Kind, condition = history.ObjectSwap, []string{"If-Match", etag}
		o.Old, _ = w.valueOf(etag)
	}
	if w.Rand.IntN(4) == 0 {
		w.attempt(o, request{method: http.MethodDelete, bucket: w.Objects, key: key, header: condition})
		return
	}
	if condition == nil && w.Rand.IntN(4) == 0 {
		o.Kind, condition = history.ObjectSwap, []string{"If-None-Match", "*"}
	}
	switch {
	case w.Rand.IntN(w.UploadOneIn) == 0:
		w.upload(o, condition)
	case w.Rand.IntN(6) == 0:
		w.copyTo(o, condition)
	default:
		o.Value = w.newValue()
		w.attempt(o, request{method: http.MethodPut, bucket: w.Objects, key: key, header: condition, body: content(o.Value)})
	}
}

// changeStatuses are the answers to a change. With a precondition, 404 and 412 say that it was false.
func changeStatuses(o *history.Op) []int {
	if o.Kind == history.ObjectSwap {
		return []int{http.StatusOK, http.StatusNoContent, http.StatusNotFound, http.StatusPreconditionFailed}
	}
	return []int{http.StatusOK, http.StatusNoContent}
}

// attempt sends a change until a gateway answers, as SDKs do. S3 does not recognize a repeated
// request, so each attempt is an operation of its own in the history.
func (w *Worker) attempt(change history.Op, q request) {
	for range attemptsMax {
		if w.Notes.Full(change.Key) {
			return
		}
		if w.connect() != nil {
			continue
		}
		o := change
		w.Notes.Begin(&o)
		r, err := w.send(q, changeStatuses(&o)...)
		if err == nil {
			w.interpret(&o, r)
		}
		if w.endChange(&o, err == nil); err == nil {
			return
		}
	}
}

// interpret fills in the answer to a change.
func (w *Worker) interpret(o *history.Op, r *response) {
	o.Differs = r.status == http.StatusNotFound || r.status == http.StatusPreconditionFailed
	switch {
	case w.exempt(ETagOfMount, o.Differs && o.Old != 0 && len(w.etags[o.Key]) < 2*md5.Size):
		o.Old = math.MaxUint64 // the ETag of a file from a mount may change although its content does not
	case !o.Differs && o.Value != 0:
		w.saw(o.Key, r.etag(), o.Value)
	}
}

// scratchKey returns a key that nobody else uses.
func (w *Worker) scratchKey() string { return fmt.Sprintf("scratch/%d", w.NewID()) }

// discard tries to delete a scratch key.
func (w *Worker) discard(key string) {
	_, _ = w.send(request{method: http.MethodDelete, bucket: w.Objects, key: key}, http.StatusNoContent) // it may stay
}

func (w *Worker) copyRequest(from, to string) request {
	return request{method: http.MethodPut, bucket: w.Objects, key: to, header: []string{"X-Amz-Copy-Source", w.Objects + "/" + from}}
}

// copyTo writes a new object and copies it to a key.
func (w *Worker) copyTo(o history.Op, condition []string) {
	from := w.scratchKey()
	o.Value = w.newValue()
	if _, err := w.retry(request{method: http.MethodPut, bucket: w.Objects, key: from, body: content(o.Value)}, http.StatusOK); err == nil {
		q := w.copyRequest(from, o.Key)
		q.header = append(q.header, condition...)
		w.attempt(o, q)
	}
	w.discard(from)
}

// completion is the body of a CompleteMultipartUpload.
type completion struct {
	XMLName xml.Name `xml:"CompleteMultipartUpload"`
	Part    []part
}

type part struct {
	PartNumber int
	ETag       string
}

// upload writes a key by a multipart upload. Some uploads are aborted, and some are left unfinished.
func (w *Worker) upload(o history.Op, condition []string) {
	var began struct {
		ID string `xml:"UploadId"`
	}
	q := request{method: http.MethodPost, bucket: w.Objects, key: o.Key, query: url.Values{"uploads": {""}}}
	if w.sendXML(q, &began) != nil {
		return
	}
	offsets := []int{0}
	for range w.Rand.IntN(3) {
		size := w.PartSize
		if w.Rand.IntN(4) == 0 { // uneven parts are copied
			size += w.words(sizeMax)
		}
		offsets = append(offsets, offsets[len(offsets)-1]+size)
	}
	size := offsets[len(offsets)-1] + w.words(history.BlockSize)
	o.Value = w.valueOfSize(size)
	parts, err := w.uploadParts(&o, began.ID, append(offsets, size))
	switch n := w.Rand.IntN(10); {
	case err != nil || n == 0 || w.Notes.Full(o.Key):
		_ = w.abort(o.Key, began.ID) // it may stay
	case n > 1:
		w.complete(o, began.ID, parts, condition)
	}
}

// uploadParts uploads the parts between offsets in a random order. Some get other content first.
func (w *Worker) uploadParts(o *history.Op, id string, offsets []int) ([]part, error) {
	parts := make([]part, len(offsets)-1)
	for _, i := range w.Rand.Perm(len(parts)) {
		size := offsets[i+1] - offsets[i]
		q := request{method: http.MethodPut, bucket: w.Objects, key: o.Key, query: url.Values{"uploadId": {id}, "partNumber": {fmt.Sprint(i + 1)}}}
		if w.Rand.IntN(5) == 0 {
			// This part is not retried, because a late attempt could replace the right one.
			q.body = content(w.valueOfSize(size))
			if _, err := w.send(q, http.StatusOK); err != nil {
				return nil, err
			}
		}
		q.body = slice(o.Value, offsets[i], size)
		r, err := w.retry(q, http.StatusOK)
		if err != nil {
			return nil, err
		}
		parts[i] = part{i + 1, r.etag()}
	}
	return parts, nil
}

// complete completes an upload. However often the request is sent, it is one operation in the
// history. It cannot take effect after the upload was aborted.
func (w *Worker) complete(o history.Op, id string, parts []part, condition []string) {
	body, err := xml.Marshal(completion{Part: parts})
	if err != nil {
		panic(err) // numbers and strings always encode
	}
	q := request{method: http.MethodPost, bucket: w.Objects, key: o.Key, query: url.Values{"uploadId": {id}}, header: condition, body: body}
	o.Again = true
	w.Notes.Begin(&o)
	r, err := w.send(q, changeStatuses(&o)...)
	if err != nil {
		// A refusal now says nothing about the earlier attempts.
		if r, err = w.retry(q, repeatStatuses...); err != nil || r.status != http.StatusOK {
			o.Return, o.GaveUp = history.Never, w.Notes.Now()
			if w.abort(o.Key, id) == nil {
				o.Return = w.Notes.Now()
			}
			w.Notes.Record(&o)
			return
		}
	}
	w.interpret(&o, r)
	if w.endChange(&o, true); o.Differs {
		_ = w.abort(o.Key, id) // it may stay
		return
	}
	if again, err := w.send(q, repeatStatuses...); err == nil && again.status == http.StatusOK && again.etag() != r.etag() {
		w.wrong("%v returned the ETag %s, and %s when it was repeated", q, r.etag(), again.etag())
	}
}

// repeatStatuses are the answers to a repeated completion, whose object may have been replaced.
var repeatStatuses = []int{http.StatusOK, http.StatusNotFound, http.StatusPreconditionFailed}

func (w *Worker) abort(key, id string) error {
	_, err := w.retry(request{method: http.MethodDelete, bucket: w.Objects, key: key, query: url.Values{"uploadId": {id}}}, http.StatusNoContent, http.StatusNotFound)
	return err
}

// AbortUploads aborts the unfinished uploads on the first page of their listing.
func (w *Worker) AbortUploads() error {
	var page struct {
		Upload []struct {
			Key string
			ID  string `xml:"UploadId"`
		}
	}
	err := w.sendXML(request{method: http.MethodGet, bucket: w.Objects, query: url.Values{"uploads": {""}}}, &page)
	for i := 0; i < len(page.Upload) && err == nil; i++ {
		err = w.abort(page.Upload[i].Key, page.Upload[i].ID)
	}
	return err
}
