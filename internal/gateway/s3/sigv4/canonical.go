package sigv4

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// signatureParameters are the query parameters that make up a Version 4 signature.
var signatureParameters = []string{"X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-SignedHeaders", "X-Amz-Signature"}

// IsParameter reports whether a query parameter is part of a signature or stands for a header.
// Such a parameter does not select an operation.
func IsParameter(name string) bool {
	return isAmz(name) || isContentHeader(name) || slices.Contains([]string{"AWSAccessKeyId", "Signature", "Expires"}, name)
}

// contentHeaders are the standard headers that SDKs move to the query of a presigned URL.
var contentHeaders = []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-MD5", "Content-Type"}

func isContentHeader(name string) bool {
	return slices.ContainsFunc(contentHeaders, func(h string) bool { return strings.EqualFold(h, name) })
}

func isAmz(name string) bool {
	const prefix = "x-amz-"
	return len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
}

func (s *Signature) covers(header string) bool {
	for name := range strings.SplitSeq(s.headers, ";") {
		if len(name) == len(header) && strings.EqualFold(name, header) {
			return true
		}
	}
	return false
}

// SignedHeadersMax is the largest number of signed headers.
const SignedHeadersMax = 1024

// checkCoverage refuses a request if the host or an x-amz-* header is not signed.
func (s *Signature) checkCoverage(h http.Header) error {
	if strings.Count(s.headers, ";") >= SignedHeadersMax {
		return s3err.InvalidRequest.New("The request has more than %d signed headers.", SignedHeadersMax)
	}
	// A repeated name would make the canonical request much larger than the request.
	names := strings.Split(strings.ToLower(s.headers), ";")
	slices.Sort(names)
	if n := len(names); len(slices.Compact(names)) != n {
		return s3err.InvalidRequest.New("The list of signed headers names a header twice.")
	}
	var unsigned []string
	if !s.covers("host") {
		unsigned = append(unsigned, "host")
	}
	for name := range h {
		if isAmz(name) && name != payloadHeader && !s.covers(name) {
			unsigned = append(unsigned, strings.ToLower(name))
		}
	}
	if unsigned == nil {
		return nil
	}
	slices.Sort(unsigned)
	return s3err.AccessDenied.New("There were headers present in the request which were not signed").With("HeadersNotSigned", strings.Join(unsigned, ", "))
}

// canonicalRequest returns the text that the signature covers. Unlike other AWS services, S3 escapes
// the path only once and does not remove dots or repeated slashes.
func (s *Signature) canonicalRequest(r *http.Request) []byte {
	b := appendLine(make([]byte, 0, 768), r.Method)
	b = append(appendEscaped(b, cmp.Or(r.URL.Path, "/"), true), '\n')
	b = append(appendQuery(b, s.query), '\n')
	for name := range strings.SplitSeq(s.headers, ";") {
		b = append(append(b, name...), ':')
		b = append(appendHeader(b, r, name), '\n')
	}
	b = appendLine(append(b, '\n'), s.headers)
	if s.AuthType == InHeader || s.covers(payloadHeader) {
		return append(b, r.Header.Get(payloadHeader)...)
	}
	return append(b, cmp.Or(s.query.Get(payloadHeader), unsignedPayload)...)
}

func appendEscaped(b []byte, text string, keepSlash bool) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range []byte(text) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.', c == '~', c == '/' && keepSlash:
			b = append(b, c)
		default:
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return b
}

func appendQuery(b []byte, query url.Values) []byte {
	pairs := make([][2]string, 0, len(query))
	var scratch [128]byte
	escape := func(text string) string { return string(appendEscaped(scratch[:0], text, false)) }
	for name, values := range query {
		if name != "X-Amz-Signature" {
			for _, value := range values {
				pairs = append(pairs, [2]string{escape(name), escape(value)})
			}
		}
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	for i, pair := range pairs {
		if i > 0 {
			b = append(b, '&')
		}
		b = append(append(append(b, pair[0]...), '='), pair[1]...)
	}
	return b
}

// appendHeader appends the values of a header. It restores the headers that net/http removes.
func appendHeader(b []byte, r *http.Request, name string) []byte {
	if name == "host" {
		return append(b, r.Host...)
	}
	values := r.Header.Values(name)
	if len(values) == 0 {
		switch name {
		case "transfer-encoding":
			values = r.TransferEncoding
		case "content-length":
			return strconv.AppendInt(b, r.ContentLength, 10)
		case "expect":
			return append(b, "100-continue"...)
		}
	}
	for i, value := range values {
		if i > 0 {
			b = append(b, ',')
		}
		start := len(b)
		for word := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ' ' || c == '\t' }) {
			if len(b) > start {
				b = append(b, ' ')
			}
			b = append(b, word...)
		}
	}
	return b
}

// copyParameters adds the headers that a presigned URL carries as query parameters.
func (s *Signature) copyParameters(h http.Header) error {
	for name, values := range s.query {
		standard := isContentHeader(name)
		if !standard && !isAmz(name) || slices.Contains(signatureParameters, name) {
			continue
		}
		// The AWS SDK for JavaScript presigns every upload with the checksum of an empty body.
		if s.Version == V4 && (name == "x-amz-sdk-checksum-algorithm" || name == "x-amz-checksum-crc32" && values[0] == "AAAAAA==") {
			continue
		}
		badName := strings.ContainsFunc(name, func(c rune) bool { return c <= ' ' || c > '~' || c == ':' })
		if badName || strings.ContainsAny(strings.Join(values, ""), "\x00\r\n") {
			return s3err.InvalidArgument.New("The query parameter %.100q is not valid as a header.", name)
		}
		// Version 4 signs the whole query, so a parameter overrides a header that is not signed.
		if key := http.CanonicalHeaderKey(name); h[key] == nil || standard && s.Version == V4 && !s.covers(name) {
			h[key] = values
		}
	}
	return nil
}
