package sigv4

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// The streamed examples of the Amazon S3 API reference.
const (
	streamHead = "PUT /examplebucket/chunkObject.txt HTTP/1.1\nHost: s3.amazonaws.com\n" + exampleDate +
		"x-amz-storage-class: REDUCED_REDUNDANCY\nContent-Encoding: aws-chunked\nx-amz-decoded-content-length: 66560\n"
	chunksHead = streamHead + "Content-Length: 66824\nx-amz-content-sha256: " + signedChunks + "\n" + authorization +
		"content-encoding;content-length;host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;x-amz-storage-class," +
		"Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9\n\n"
	trailerHead = streamHead + "x-amz-trailer: x-amz-checksum-crc32c\nx-amz-content-sha256: " + signedTrailer + "\n" + authorization +
		"content-encoding;host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;x-amz-storage-class;x-amz-trailer," +
		"Signature=106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e\n\n"
	unsignedHead = streamHead + "x-amz-trailer: x-amz-checksum-crc32c\nx-amz-content-sha256: " + unsignedTrailer + "\n\n"
)

var (
	first, second = strings.Repeat("a", 65536), strings.Repeat("a", 1024)

	streams = map[string]string{
		chunksHead: "10000;chunk-signature=ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648\r\n" + first +
			"\r\n400;chunk-signature=0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497\r\n" + second +
			"\r\n0;chunk-signature=b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9\r\n\r\n",
		trailerHead: "10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2\r\n" + first +
			"\r\n400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7\r\n" + second +
			"\r\n0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992\r\n" +
			"x-amz-checksum-crc32c:sOO8/Q==\r\nx-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n",
		unsignedHead: "10000\r\n" + first + "\r\n400\r\n" + second + "\r\n0\r\nx-amz-checksum-crc32c:sOO8/Q==\r\n\r\n",
	}
)

// readStream reads exactly the declared size, so it succeeds if a fault shows only after the last byte.
func readStream(t *testing.T, head string, body io.Reader) (data, trailer string, err error) {
	t.Helper()
	r := request(t, head)
	r.Body = io.NopCloser(body)
	b, err := open(r, exampleTime)
	if err != nil {
		return "", "", err
	}
	p := make([]byte, b.Size)
	_, err = io.ReadFull(b, p)
	return string(p), b.Trailer("x-amz-checksum-crc32c"), err
}

func TestStreamedExamplesAreDecoded(t *testing.T) {
	for head, body := range streams {
		minioStyle := strings.Replace(body, "==\r\n", "==\n\r\n", 1)
		for _, r := range []io.Reader{
			strings.NewReader(body), strings.NewReader(minioStyle),
			iotest.OneByteReader(strings.NewReader(body)), iotest.DataErrReader(strings.NewReader(body)),
		} {
			data, trailer, err := readStream(t, head, r)
			if err != nil || data != first+second || head != chunksHead && trailer != "sOO8/Q==" {
				t.Errorf("%s: %d bytes, trailer %q, %v", head, len(data), trailer, err)
			}
		}
	}
}

func TestEveryDamageToAStreamIsFoundBeforeItsLastByte(t *testing.T) {
	for head, body := range streams {
		for i := range len(body) {
			if i > 100 && strings.HasPrefix(body[i-3:], "aaaaaa") {
				continue
			}
			if _, _, err := readStream(t, head, strings.NewReader(body[:i])); !errors.Is(err, s3err.IncompleteBody) {
				t.Errorf("%s cut at %d: %v", head, i, err)
			}
			if head != unsignedHead {
				if _, _, err := readStream(t, head, strings.NewReader(body[:i]+"?"+body[i+1:])); err == nil {
					t.Errorf("%s was accepted with byte %d changed", head, i)
				}
			}
		}
	}
}

func TestMalformedStreamsGetTheirErrorCodes(t *testing.T) {
	for _, c := range []struct {
		head, old, new string
		want           error
	}{
		{chunksHead, "aaaa", "aaab", s3err.SignatureDoesNotMatch},
		{trailerHead, "sOO8", "sOO9", s3err.SignatureDoesNotMatch},
		{unsignedHead, "crc32c", "crc32", s3err.MalformedTrailerError},
		{unsignedHead, "x-amz-checksum-crc32c:sOO8/Q==\r\n", "", s3err.MalformedTrailerError},
		{unsignedHead, "==\r\n\r\n", "==\r\n\r\nmore", s3err.IncompleteBody},
		{unsignedHead, "400\r\n", "401\r\na", s3err.IncompleteBody},
		{unsignedHead, "400\r\na", "3ff\r\n", s3err.IncompleteBody},
		{unsignedHead, "400\r\n", strings.Repeat("0", LineMax) + "400\r\n", s3err.IncompleteBody},
		{unsignedHead, "400\r\na", "1\r\na\r\n3ff\r\n", s3err.InvalidChunkSizeError},
		{strings.Replace(unsignedHead, "66560", "-1", 1), "", "", s3err.MissingContentLength},
		{strings.Replace(unsignedHead, unsignedTrailer, signedTrailer, 1), "", "", s3err.InvalidRequest},
		{strings.Replace(unsignedHead, unsignedTrailer, unsignedPayload, 1), "", "", s3err.MalformedTrailerError},
	} {
		if _, _, err := readStream(t, c.head, strings.NewReader(strings.Replace(streams[c.head], c.old, c.new, 1))); !errors.Is(err, c.want) {
			t.Errorf("%.40q for %q: %v, want %v", c.new, c.old, err, c.want)
		}
	}
}

func TestContentEncodingOmitsTheChunkedEncoding(t *testing.T) {
	for value, want := range map[string]string{"aws-chunked": "", "aws-chunked, gzip": "gzip", "gzip,aws-chunked": "gzip", "deflate, gzip": "deflate, gzip"} {
		if got := ContentEncoding(http.Header{"Content-Encoding": {value}}); got != want {
			t.Errorf("%q gives %q, want %q", value, got, want)
		}
	}
}

func FuzzChunks(f *testing.F) {
	f.Add("5\r\nhello\r\n0\r\nt:v\r\n\r\n", uint16(5), false)
	f.Add("0\r\nt:v\n\r\n\r\n", uint16(0), false)
	f.Add("1;chunk-signature="+emptyDigest+"\r\na\r\n0;chunk-signature="+emptyDigest+"\r\n\r\n", uint16(1), true)
	f.Fuzz(func(t *testing.T, body string, size uint16, signed bool) {
		r := &http.Request{Body: io.NopCloser(strings.NewReader(body)), Header: http.Header{
			payloadHeader: {unsignedTrailer}, "X-Amz-Trailer": {"t"}, "X-Amz-Decoded-Content-Length": {strconv.Itoa(int(size))},
		}}
		if signed {
			r.Header.Set(payloadHeader, signedTrailer)
		}
		b, err := NewBody(r, &Signature{key: []byte("key")})
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(b)
		if complete := len(data) == int(size); err == nil && (signed || !complete) || err != nil && complete && size > 0 {
			t.Fatalf("read %d of %d bytes: %v", len(data), size, err)
		}
	})
}
