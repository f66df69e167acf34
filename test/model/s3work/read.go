package s3work

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/test/model/history"
)

// read reads a key in one of the ways that S3 has. A read without an answer shows nothing.
func (w *Worker) read(key string) {
	switch w.Rand.IntN(8) {
	case 0:
		w.head(key)
	case 1:
		w.list()
	case 2:
		w.copyFrom(key)
	case 3, 4:
		w.getRange(key)
	default:
		_ = w.get(key)
	}
}

// get reads a whole object.
func (w *Worker) get(key string) error {
	call := w.Notes.Now()
	value, err := w.fetch(request{bucket: w.Objects, key: key})
	if err == nil {
		w.recordRead(key, value, call, w.Notes.Now())
	}
	return err
}

// getRange reads the end of an object, which is a valid range whatever its size is.
func (w *Worker) getRange(key string) {
	call := w.Notes.Now()
	if value, err := w.fetch(request{bucket: w.Objects, key: key, header: []string{"Range", fmt.Sprintf("bytes=-%d", w.words(sizeMax))}}); err == nil {
		w.recordRead(key, value, call, w.Notes.Now())
	}
}

// fetch sends a GET and returns the value of the object, or 0 if there is none. It also checks the
// bytes of a response that was cut short.
func (w *Worker) fetch(q request) (uint64, error) {
	q.method = http.MethodGet
	r, err := w.send(q, http.StatusOK, http.StatusPartialContent, http.StatusNotFound)
	if r == nil || r.status == http.StatusNotFound || err != nil && len(r.body) < word {
		return 0, err
	}
	off, last, size := 0, 0, r.length
	if r.status == http.StatusPartialContent {
		if _, err := fmt.Sscanf(r.header.Get("Content-Range"), "bytes %d-%d/%d", &off, &last, &size); err != nil {
			w.wrong("%v: Content-Range: %w", q, err)
		}
	}
	value, bad := identify(r.body, off, size)
	if bad != nil {
		w.wrong("%v: %w", q, bad)
		return 0, bad
	}
	w.saw(q.key, r.header.Get("ETag"), value)
	return value, err
}

func (w *Worker) head(key string) {
	call := w.Notes.Now()
	if r, err := w.send(request{method: http.MethodHead, bucket: w.Objects, key: key}, http.StatusOK, http.StatusNotFound); err == nil {
		w.recordETag(key, r.header.Get("ETag"), r.length, call, w.Notes.Now())
	}
}

// recordETag records a read that returned only an ETag, which is empty if there was no object. If
// the ETag is new, a GET may show what it stands for.
func (w *Worker) recordETag(key, etag string, size int, call, end int64) {
	if etag == "" {
		w.recordRead(key, 0, call, end)
		return
	}
	if _, known := w.valueOf(etag); !known {
		_ = w.get(key) // otherwise the ETag stays unknown
	}
	if value, known := w.valueOf(etag); known {
		if size != sizeOf(value) {
			w.wrong("%s has the ETag %s of value %d, but %d bytes", key, etag, value, size)
		}
		w.recordRead(key, value, call, end)
	}
}

// Entry is an object in a listing.
type Entry struct {
	Key, ETag string
	Size      int
}

// List returns the objects with a prefix in the bucket Objects, in pages of a size.
func (w *Worker) List(prefix string, pageSize int) (all []Entry, err error) {
	query := url.Values{"list-type": {"2"}, "prefix": {prefix}, "max-keys": {strconv.Itoa(pageSize)}}
	for {
		var page struct {
			Contents              []Entry
			NextContinuationToken string
		}
		if err := w.sendXML(request{method: http.MethodGet, bucket: w.Objects, query: query}, &page); err != nil {
			return nil, err
		}
		for _, e := range page.Contents {
			if len(all) > 0 && e.Key <= all[len(all)-1].Key {
				w.wrong("a listing has %s after %s", e.Key, all[len(all)-1].Key)
			}
			all = append(all, e)
		}
		if page.NextContinuationToken == "" {
			return all, nil
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}

// Usage returns the bytes and inodes that the quota of a directory with these objects counts.
// The directory itself is one of the inodes.
func Usage(entries []Entry) (bytes, inodes uint64) {
	dirs := map[string]bool{}
	for _, e := range entries {
		bytes += uint64(e.Size)
		if dir, _, ok := strings.Cut(e.Key, "/"); ok && !strings.Contains(e.Key, "//") {
			dirs[dir] = true
		}
	}
	return bytes, uint64(1 + len(entries) + len(dirs))
}

// sendXML sends a request that must succeed, and decodes its response.
func (w *Worker) sendXML(q request, out any) error {
	r, err := w.send(q, http.StatusOK)
	if err != nil {
		return err
	}
	if err = xml.Unmarshal(r.body, out); err != nil {
		w.wrong("%v: %w", q, err)
	}
	return err
}

// list records a listing as a read of each key that is in use.
func (w *Worker) list() {
	call := w.Notes.Now()
	entries, err := w.List(keyPrefix, 1+w.Rand.IntN(4))
	if err != nil {
		return
	}
	end, byKey := w.Notes.Now(), map[string]Entry{}
	for _, e := range entries {
		byKey[e.Key] = e
	}
	for _, pattern := range keyPatterns {
		key := w.current(pattern)
		w.recordETag(key, byKey[key].ETag, byKey[key].Size, call, end)
	}
}

// copyFrom copies an object to a new key. The copy is a read of the source.
func (w *Worker) copyFrom(key string) {
	to, call := w.scratchKey(), w.Notes.Now()
	r, err := w.send(w.copyRequest(key, to), http.StatusOK, http.StatusNotFound)
	end := w.Notes.Now()
	if err != nil {
		return
	}
	if r.status == http.StatusNotFound {
		w.recordRead(key, 0, call, end)
		return
	}
	switch value, err := w.fetch(request{bucket: w.Objects, key: to}); {
	case err != nil:
	case value == 0:
		w.wrong("%s, an acknowledged copy of %s, does not exist", to, key)
	default:
		w.recordRead(key, value, call, end)
	}
	w.discard(to)
}

// getShared reads a file that mounts write in place, and records each block. An ETag must always
// come with the same blocks.
func (w *Worker) getShared(key string) error {
	call := w.Notes.Now()
	r, err := w.send(request{method: http.MethodGet, bucket: w.Files, key: key}, http.StatusOK)
	if err != nil {
		return err
	}
	data := make([]byte, w.Blocks*history.BlockSize) // a block beyond the end was never written
	copy(data, r.body)
	for i := range w.Blocks {
		block := data[i*history.BlockSize:][:history.BlockSize]
		o := history.Op{Client: w.ID, Kind: history.BlockRead, Key: fmt.Sprintf("%s%s/%d", w.SharedPrefix, key, i), Call: call}
		w.Notes.Read(&o, block)
		if value, err := history.Value(block); err == nil && !w.exempt(ETagAfterOutage, w.Notes.PowerLost()) {
			w.learn(r.header.Get("ETag")+" of block "+o.Key, value)
		}
	}
	return nil
}
