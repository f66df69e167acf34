package checksum

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// Request has the checksums that a request states for its body.
type Request struct {
	// Algorithm is computed. It is also verified if Value or Trailing is set.
	Algorithm Algorithm
	Value     string
	Trailing  bool   // the value follows the body
	MD5       []byte // from Content-MD5, or nil
}

var errMultiple = s3err.InvalidRequest.New("Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")

// FromHeader returns the checksums in the headers of a request.
func FromHeader(h http.Header) (Request, error) {
	var r Request
	var err error
	if values := h["Content-Md5"]; len(values) > 0 {
		if r.MD5, err = MD5.decode(values[0]); err != nil {
			return Request{}, s3err.InvalidDigest.New("The Content-MD5 you specified was invalid.").With("Content-MD5", values[0])
		}
	}
	name, count := "", 0
	for key, values := range h {
		suffix, ok := strings.CutPrefix(key, "X-Amz-Checksum-")
		if ok && suffix != "Algorithm" && suffix != "Type" && suffix != "Mode" && len(values) > 0 {
			name, r.Value, count = suffix, values[0], count+len(values)
		}
	}
	if trailer := h.Get("X-Amz-Trailer"); trailer != "" {
		if name, r.Trailing = strings.CutPrefix(strings.ToLower(trailer), headerPrefix); !r.Trailing {
			return Request{}, s3err.InvalidRequest.New("The value specified in the x-amz-trailer header is not supported")
		}
		count++
	}
	if count > 1 {
		return Request{}, errMultiple
	}
	if r.Algorithm, err = Parse(name); err != nil {
		return Request{}, err
	}
	switch announced := h.Get("X-Amz-Sdk-Checksum-Algorithm"); {
	case count == 1 && r.Algorithm == "":
		err = s3err.InvalidRequest.New("The algorithm type you specified in x-amz-checksum- header is invalid.")
	case announced != "" && count == 0:
		err = s3err.InvalidRequest.New("x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers were found.")
	case announced != "" && !strings.EqualFold(announced, string(r.Algorithm)):
		err = invalidHeader("x-amz-sdk-checksum-algorithm")
	case count == 1 && !r.Trailing:
		err = r.Algorithm.Check(r.Value)
	}
	if err != nil {
		return Request{}, err
	}
	return r, nil
}

// Reader computes the MD5 digest and the checksum of a body while it is read. The Read that reaches
// the end of the body verifies them, and returns no data if they are wrong.
type Reader struct {
	source   io.Reader
	left     int64 // negative if the size is unknown
	want     Request
	trailer  func(name string) string
	md5, sum hash.Hash // sum is nil without an algorithm
	err      error
}

// NewReader returns a Reader for a body of the given size, which is -1 if it is unknown. After the last
// byte of the body, trailer must return its trailing headers. It may be nil unless want.Trailing is set.
func NewReader(body io.Reader, size int64, want Request, trailer func(name string) string) *Reader {
	r := &Reader{source: body, left: size, want: want, trailer: trailer, md5: md5.New()}
	if size >= backgroundMin {
		r.md5 = &background{Hash: r.md5}
	}
	if want.Algorithm == MD5 {
		r.sum = r.md5
	} else if want.Algorithm != "" {
		r.sum = want.Algorithm.New()
	}
	return r
}

func (r *Reader) Read(p []byte) (int, error) {
	if r.err != nil || len(p) == 0 {
		return 0, r.err
	}
	n, err := r.source.Read(p)
	r.md5.Write(p[:n])
	if r.sum != nil && r.sum != r.md5 {
		r.sum.Write(p[:n])
	}
	r.left -= int64(n)
	if errors.Is(err, io.EOF) || err == nil && r.left == 0 && n > 0 {
		if r.err = r.verify(); r.err != nil {
			return 0, r.err
		}
	}
	r.err = err
	return n, err
}

func (r *Reader) verify() error {
	if r.want.MD5 != nil {
		if sum := r.md5.Sum(nil); !bytes.Equal(sum, r.want.MD5) {
			return s3err.BadDigest.New("The Content-MD5 you specified did not match what we received.").
				With("ExpectedDigest", hex.EncodeToString(r.want.MD5)).With("CalculatedDigest", encode(sum))
		}
	}
	a, value := r.want.Algorithm, r.want.Value
	if r.want.Trailing {
		value = r.trailer(a.Header())
	} else if value == "" {
		return nil
	}
	want, err := a.decode(value)
	if err != nil {
		return s3err.InvalidRequest.New("Value for %s trailing header is invalid.", a.Header())
	}
	if !bytes.Equal(r.sum.Sum(nil), want) {
		return s3err.BadDigest.New("The %s you specified did not match the calculated checksum.", a)
	}
	return nil
}

// ETag returns the MD5 digest of the data that was read, in hexadecimal.
func (r *Reader) ETag() string { return hex.EncodeToString(r.md5.Sum(nil)) }

// Value returns the checksum of the data that was read, or "" if the request has no algorithm.
func (r *Reader) Value() string {
	if r.sum == nil {
		return ""
	}
	return encode(r.sum.Sum(nil))
}
