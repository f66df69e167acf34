package s3

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// etagMax is longer than any ETag of an object.
const etagMax = 100

// unquoted returns an ETag without its quotes, which clients may omit.
func unquoted(etag string) string { return strings.Trim(strings.TrimSpace(etag), `"`) }

// requiredETag returns the ETag for a wire.Condition. It is never empty, which would match any object.
func requiredETag(value string) string {
	if etag := unquoted(value); etag != "" && len(etag) <= etagMax {
		return etag
	}
	return `"` // no object has it
}

// writeCondition returns the precondition of a change. Like Amazon S3 it supports one condition at a
// time, and If-None-Match only with an asterisk.
func writeCondition(h http.Header) (c wire.Condition, err error) {
	match, noneMatch := h["If-Match"], h["If-None-Match"]
	switch {
	case len(match)+len(noneMatch) > 1:
		err = headerNotImplemented("If-Match,If-None-Match")
	case len(match) == 1:
		c.ETag = requiredETag(match[0])
	case len(noneMatch) == 1:
		if c.Absent = unquoted(noneMatch[0]) == "*"; !c.Absent {
			err = headerNotImplemented("If-None-Match")
		}
	}
	return c, err
}

// conditionHeaders are the names of the four conditions of a read.
type conditionHeaders struct{ match, noneMatch, modifiedSince, unmodifiedSince string }

var (
	objectConditions = conditionHeaders{"If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since"}
	sourceConditions = conditionHeaders{
		"X-Amz-Copy-Source-If-Match", "X-Amz-Copy-Source-If-None-Match",
		"X-Amz-Copy-Source-If-Modified-Since", "X-Amz-Copy-Source-If-Unmodified-Since",
	}
)

// evaluate tests the conditions of a read in the order of RFC 9110, section 13.2.2. It returns the
// name of the false condition, or "". unchanged reports that the client already has the object.
func (c conditionHeaders) evaluate(h http.Header, o *wire.BucketObject) (failed string, unchanged bool) {
	modified := o.Modified / int64(time.Second)
	if tags := h[c.match]; tags != nil {
		if !listsETag(tags, o.Info.ETag, false) {
			return c.match, false
		}
	} else if t, ok := parseDate(h[c.unmodifiedSince]); ok && modified > t {
		return c.unmodifiedSince, false
	}
	if tags := h[c.noneMatch]; tags != nil {
		if listsETag(tags, o.Info.ETag, true) {
			return c.noneMatch, true
		}
	} else if t, ok := parseDate(h[c.modifiedSince]); ok && modified <= t {
		return c.modifiedSince, true
	}
	return "", false
}

// listsETag reports whether the lists of ETags in a header match. weak also accepts weak ETags.
func listsETag(lists []string, etag string, weak bool) bool {
	for _, list := range lists {
		for tag := range strings.SplitSeq(list, ",") {
			if weak {
				tag = strings.TrimPrefix(strings.TrimSpace(tag), "W/")
			}
			if tag = unquoted(tag); tag == etag || tag == "*" {
				return true
			}
		}
	}
	return false
}

// parseDate returns the date in a header, in seconds since 1970.
func parseDate(values []string) (seconds int64, ok bool) {
	if len(values) == 0 {
		return 0, false
	}
	for _, layout := range []string{"Mon, 2 Jan 2006 15:04:05 GMT", time.RFC1123Z, time.RFC850, time.ANSIC, time.RFC3339} {
		if t, err := time.Parse(layout, values[0]); err == nil {
			return t.Unix(), true
		}
	}
	return 0, false
}

// span is a range of the bytes of an object.
type span struct{ off, n uint64 }

// parseRange returns the bytes that a Range header selects. Like Amazon S3 it ignores a header that is
// malformed or has several ranges, and then reports false.
func parseRange(header string, size uint64) (s span, ok bool, err error) {
	spec, isBytes := strings.CutPrefix(header, "bytes=")
	from, to, isRange := strings.Cut(spec, "-")
	first, firstOK := parseOffset(from)
	last, lastOK := parseOffset(to)
	switch {
	case !isBytes || !isRange:
		return span{0, size}, false, nil
	case from == "" && lastOK && last > 0 && size == 0: // the end of an empty object
		return span{}, false, nil
	case from == "" && lastOK:
		first, last = size-min(last, size), size
	case firstOK && to == "":
		last = size
	case !firstOK || !lastOK || last < first:
		return span{0, size}, false, nil
	}
	if first >= size {
		return span{}, false, s3err.InvalidRange.New("The requested range is not satisfiable").
			With("RangeRequested", header).With("ActualObjectSize", strconv.FormatUint(size, 10))
	}
	return span{first, min(last, size-1) - first + 1}, true, nil
}

// parseOffset parses decimal digits. A number that is too large becomes the largest.
func parseOffset(s string) (uint64, bool) {
	if s == "" || strings.Trim(s, "0123456789") != "" {
		return 0, false
	}
	n, _ := strconv.ParseUint(s, 10, 64) // only a range error is left
	return n, true
}

// rangeApplies evaluates If-Range.
func rangeApplies(h http.Header, o *wire.BucketObject) bool {
	values := h["If-Range"]
	if t, ok := parseDate(values); ok {
		return t == o.Modified/int64(time.Second)
	}
	return values == nil || unquoted(values[0]) == o.Info.ETag
}

// parseCopyRange returns the bytes that x-amz-copy-source-range selects, or all for an empty header.
func parseCopyRange(header string, size uint64) (span, error) {
	const name = "x-amz-copy-source-range"
	if header == "" {
		return span{0, size}, nil
	}
	spec, isBytes := strings.CutPrefix(header, "bytes=")
	from, to, _ := strings.Cut(spec, "-")
	first, firstOK := parseOffset(from)
	last, lastOK := parseOffset(to)
	switch {
	case !isBytes || !firstOK || !lastOK || last < first:
		return span{}, invalidArgument(name, header, "The "+name+" value must be of the form bytes=first-last "+
			"where first and last are the zero-based offsets of the first and last bytes to copy")
	case last >= size:
		return span{}, invalidArgument(name, header, "Range specified is not valid for source object of size: "+strconv.FormatUint(size, 10))
	}
	return span{first, last - first + 1}, nil
}
