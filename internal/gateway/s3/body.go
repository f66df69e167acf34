package s3

import (
	"errors"
	"io"
	"os"
	"strconv"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
)

// Limits of request bodies, in bytes.
const (
	uploadMax       = 5 << 30   // one PUT, form or part
	documentMax     = 128 << 10 // XML, unless the operation has its own limit
	listDocumentMax = 4 << 20   // the XML of DeleteObjects and CompleteMultipartUpload
	// anonymousDocumentMax is the limit of all XML in anonymous requests.
	anonymousDocumentMax = 256 << 10
)

// clientBody is the raw body of a request. It limits the wait for the client, and stops the
// watchdog during that wait.
type clientBody struct {
	r     *request
	ended bool
}

func (b *clientBody) Read(p []byte) (int, error) {
	if b.ended { // net/http now watches the connection, and a deadline would cancel the request
		return 0, io.EOF
	}
	b.r.watchdog.Stop()
	b.r.conn.expectData(clientTimeout)
	n, err := b.r.in.Body.Read(p)
	b.r.progress()
	switch {
	case err == nil:
	case err == io.EOF:
		b.ended = true
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errRequestTimeout
	default:
		err = errIncompleteBody
	}
	return n, err
}

// signedBody returns the decoded body. Reading it verifies its signatures.
func (r *request) signedBody() (*sigv4.Body, error) {
	in := *r.in // net/http inspects the Body of the original when it sends the reply
	in.Body = io.NopCloser(&r.body)
	return sigv4.NewBody(&in, r.signature)
}

// dataBody returns the body of a PutObject or UploadPart, and the digests that the client declares.
func (r *request) dataBody() (*sigv4.Body, checksum.Request, error) {
	body, err := r.signedBody()
	switch {
	case err != nil:
		return nil, checksum.Request{}, err
	case r.in.ContentLength == 0 && r.in.Header["Content-Length"] == nil:
		return nil, checksum.Request{}, errMissingLength
	case body.Size > uploadMax:
		return nil, checksum.Request{}, tooLarge(body.Size)
	}
	want, err := checksum.FromHeader(r.header)
	return body, want, err
}

func tooLarge(size int64) error {
	return s3err.EntityTooLarge.New("Your proposed upload exceeds the maximum allowed object size.").
		With("ProposedSize", strconv.FormatInt(size, 10)).With("MaxSizeAllowed", strconv.FormatInt(uploadMax, 10))
}

// cappedReader refuses a body of unknown size when it exceeds uploadMax.
type cappedReader struct {
	r    io.Reader
	read int64
}

func (c *cappedReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if c.read += int64(n); c.read > uploadMax {
		return 0, tooLarge(c.read)
	}
	return n, err
}

// readDocument returns a body of at most limit bytes, after verifying the digests in the headers.
func (r *request) readDocument(limit int64) ([]byte, error) {
	want, err := checksum.FromHeader(r.header)
	if err != nil {
		return nil, err
	}
	return r.readVerified(limit, want)
}

func (r *request) readVerified(limit int64, want checksum.Request) ([]byte, error) {
	if r.caller == nil {
		limit = min(limit, anonymousDocumentMax)
	}
	body, err := r.signedBody()
	if err != nil {
		return nil, err
	}
	var data []byte
	if body.Size <= limit {
		data, err = io.ReadAll(io.LimitReader(checksum.NewReader(body, body.Size, want, body.Trailer), limit+1))
	}
	if max(body.Size, int64(len(data))) > limit {
		return nil, s3err.MaxMessageLengthExceeded.New("Your request was too big.").
			With("MaxMessageLengthBytes", strconv.FormatInt(limit, 10))
	}
	return data, err
}

// readXML decodes a body of at most documentMax bytes that has the given root element.
func (r *request) readXML(root string, v any) error {
	data, err := r.readDocument(documentMax)
	if err != nil {
		return err
	}
	if len(data) == 0 {
		return errMissingBody
	}
	return s3xml.Decode(data, root, v)
}
