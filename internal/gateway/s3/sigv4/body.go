package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// payloadHeader has the SHA-256 digest of the body, or one of the constants below.
const payloadHeader = "X-Amz-Content-Sha256"

const (
	unsignedPayload = "UNSIGNED-PAYLOAD"
	unsignedTrailer = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
	signedChunks    = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
	signedTrailer   = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
)

var (
	errLength     = s3err.IncompleteBody.New("You did not provide the number of bytes specified by the Content-Length HTTP header")
	errIncomplete = s3err.IncompleteBody.New("The request body terminated unexpectedly")
)

func checkPayloadHash(value string) error {
	switch {
	case value == "", value == unsignedPayload, value == unsignedTrailer, value == signedChunks, value == signedTrailer:
		return nil
	case len(value) == 2*sha256.Size && strings.Trim(value, "0123456789abcdefABCDEF") == "":
		return nil
	case strings.HasPrefix(value, "STREAMING-AWS4-ECDSA-"):
		return s3err.NotImplemented.New("Signature Version 4A is not supported. Please use AWS4-HMAC-SHA256.")
	}
	return invalidArgument("x-amz-content-sha256", value,
		"x-amz-content-sha256 must be "+unsignedPayload+", "+unsignedTrailer+", "+signedChunks+", "+signedTrailer+" or a valid sha256 value.")
}

// Body reads and verifies the body of a request. Its data is authentic only when all of it has been
// read without an error. The Read that reaches Size first verifies the whole body, and returns no
// data if that fails. An empty body needs one Read.
type Body struct {
	// Size is the length of the decoded body, or -1 if the request does not state it.
	Size int64

	source io.Reader
	read   int64
	err    error
	chunks *chunkReader // nil unless the body is aws-chunked
	hash   hash.Hash    // nil unless the request has the digest of the whole body
	digest string
}

// NewBody returns the decoded body of a request. The signature is verified, or nil for an anonymous request.
func NewBody(r *http.Request, s *Signature) (*Body, error) {
	payload := r.Header.Get(payloadHeader)
	if err := checkPayloadHash(payload); err != nil {
		return nil, err
	}
	trailer := strings.ToLower(r.Header.Get("X-Amz-Trailer"))
	if trailer != "" && payload != unsignedTrailer && payload != signedTrailer {
		return nil, errTrailer
	}
	b := &Body{Size: r.ContentLength, source: r.Body}
	switch payload {
	case "", unsignedPayload:
		return b, nil
	case unsignedTrailer:
		s = nil
	case signedChunks, signedTrailer:
		if s == nil || s.key == nil {
			return nil, s3err.InvalidRequest.New("Anonymous requests don't support this x-amz-content-sha256 value. Please use %s or %s.", unsignedPayload, unsignedTrailer)
		}
	default:
		b.hash, b.digest = sha256.New(), strings.ToLower(payload)
		return b, nil
	}
	size, err := strconv.ParseUint(r.Header.Get("X-Amz-Decoded-Content-Length"), 10, 63)
	if err != nil {
		return nil, s3err.MissingContentLength.New("You must provide the Content-Length HTTP header.")
	}
	b.Size = int64(size)
	b.chunks = newChunkReader(r.Body, size, s, trailer, payload == signedTrailer)
	b.source = b.chunks
	return b, nil
}

func (b *Body) Read(p []byte) (int, error) {
	if b.err != nil || len(p) == 0 {
		return 0, b.err
	}
	n, err := b.source.Read(p)
	if b.hash != nil {
		b.hash.Write(p[:n])
	}
	b.read += int64(n)
	if err == nil && b.read == b.Size {
		var more int64
		more, err = io.CopyN(io.Discard, b.source, 1)
		b.read += more
	}
	switch {
	case b.Size >= 0 && b.read > b.Size:
		b.err = errLength
	case err == nil:
		return n, nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		b.err = errIncomplete
	case !errors.Is(err, io.EOF):
		b.err = err
	case b.read < b.Size:
		b.err = errLength
	default:
		if b.err = b.checkDigest(); b.err == nil {
			b.err = io.EOF
			return n, io.EOF
		}
	}
	return 0, b.err
}

func (b *Body) checkDigest() error {
	if b.hash == nil {
		return nil
	}
	if sum := b.hash.Sum(nil); !matches(sum, b.digest) {
		return s3err.XAmzContentSHA256Mismatch.New("The provided 'x-amz-content-sha256' header does not match what was computed.").
			With("ClientComputedContentSHA256", b.digest).With("S3ComputedContentSHA256", hex.EncodeToString(sum))
	}
	return nil
}

// Trailer returns the value of a trailing header, once the whole body has been read.
func (b *Body) Trailer(name string) string {
	if b.chunks == nil || !strings.EqualFold(name, b.chunks.trailerName) {
		return ""
	}
	return b.chunks.trailerValue
}

// ContentEncoding returns the Content-Encoding of the decoded body, which never includes aws-chunked.
func ContentEncoding(h http.Header) string {
	var kept []string
	for coding := range strings.SplitSeq(strings.Join(h["Content-Encoding"], ","), ",") {
		if !strings.EqualFold(strings.TrimSpace(coding), "aws-chunked") {
			kept = append(kept, coding)
		}
	}
	return strings.TrimSpace(strings.Join(kept, ","))
}
