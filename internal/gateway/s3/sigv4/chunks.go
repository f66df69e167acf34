package sigv4

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// Limits of aws-chunked bodies. A chunk can have any size above ChunkMin, because it is not buffered.
const (
	// ChunkMin is the smallest size of every chunk but the last.
	ChunkMin = 8192
	// LineMax is the longest chunk header or trailing header, in bytes.
	LineMax = 1024
)

const emptyDigest = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

var errTrailer = s3err.MalformedTrailerError.New("The request contained trailing data that was not well-formed or did not conform to our published schema.")

// chunkReader decodes the aws-chunked encoding, in which every line ends with CRLF:
//
//	SIZE[;chunk-signature=SIGNATURE]     any number of chunks
//	DATA
//	0[;chunk-signature=SIGNATURE]
//	[NAME:VALUE]                         the header that x-amz-trailer names
//	[x-amz-trailer-signature:SIGNATURE]
//	an empty line
//
// Each signature covers the previous one, beginning with the signature of the request.
type chunkReader struct {
	r         *bufio.Reader
	remaining uint64 // declared bytes after the current chunk
	count     int    // chunks begun
	size      uint64 // of the current chunk
	left      uint64 // unread bytes of the current chunk

	trailerName, trailerValue string
	trailerSigned             bool

	request   *Signature // nil if the chunks are not signed
	previous  string     // the last verified signature
	claimed   string     // the signature of the current chunk
	hash, mac hash.Hash
	text      []byte
	sum       [sha256.Size]byte
}

func newChunkReader(r io.Reader, size uint64, s *Signature, trailerName string, trailerSigned bool) *chunkReader {
	c := &chunkReader{r: bufio.NewReaderSize(r, LineMax), remaining: size, request: s, trailerName: trailerName, trailerSigned: trailerSigned}
	if s != nil {
		c.previous, c.hash, c.mac = s.value, sha256.New(), hmac.New(sha256.New, s.key)
	}
	return c
}

// Read must not be called again after an error.
func (c *chunkReader) Read(p []byte) (int, error) {
	if c.left == 0 {
		if err := c.next(); err != nil {
			return 0, err
		}
	}
	n, err := c.r.Read(p[:min(uint64(len(p)), c.left)])
	c.left -= uint64(n)
	if c.request != nil {
		c.hash.Write(p[:n])
	}
	if errors.Is(err, io.EOF) {
		err = errIncomplete
	}
	return n, err
}

// next verifies the current chunk and begins the following one. It returns io.EOF after a valid end.
func (c *chunkReader) next() error {
	if c.count > 0 {
		if err := c.emptyLine(); err != nil {
			return err
		}
		if err := c.verifyChunk(); err != nil {
			return err
		}
	}
	size, err := c.header()
	switch {
	case err != nil:
		return err
	case size > c.remaining, size == 0 && c.remaining > 0:
		return errLength
	case size == 0:
		return c.end()
	case c.count > 0 && c.size < ChunkMin:
		return s3err.InvalidChunkSizeError.New("Only the last chunk is allowed to have a size less than %d bytes", ChunkMin).
			With("Chunk", strconv.Itoa(c.count+1)).With("BadChunkSize", strconv.FormatUint(c.size, 10))
	}
	c.count++
	c.size, c.left, c.remaining = size, size, c.remaining-size
	return nil
}

func (c *chunkReader) header() (size uint64, err error) {
	line, err := c.line(false)
	if err != nil {
		return 0, err
	}
	if c.request != nil {
		if line, c.claimed, _ = strings.Cut(line, ";chunk-signature="); len(c.claimed) != 2*sha256.Size {
			return 0, errIncomplete
		}
	}
	if size, err = strconv.ParseUint(line, 16, 63); err != nil {
		return 0, errIncomplete
	}
	return size, nil
}

// line reads a line without its CRLF. With extraLF it accepts a line feed before the CRLF, which
// minio-go sends after a trailing header.
func (c *chunkReader) line(extraLF bool) (string, error) {
	b, err := c.r.ReadSlice('\n')
	if errors.Is(err, io.EOF) || errors.Is(err, bufio.ErrBufferFull) {
		return "", errIncomplete
	} else if err != nil {
		return "", err
	}
	line, ok := strings.CutSuffix(string(b), "\r\n")
	switch {
	case ok:
		return line, nil
	case extraLF:
		return line[:len(line)-1], c.emptyLine()
	}
	return "", errIncomplete
}

func (c *chunkReader) emptyLine() error {
	line, err := c.line(false)
	if err == nil && line != "" {
		return errIncomplete
	}
	return err
}

// end reads everything after the header of the empty chunk.
func (c *chunkReader) end() error {
	if err := c.verifyChunk(); err != nil {
		return err
	}
	line, err := c.line(true)
	if err != nil {
		return err
	}
	var trailer string
	if name, value, found := strings.Cut(line, ":"); c.trailerName != "" {
		if !found || !strings.EqualFold(name, c.trailerName) {
			return errTrailer
		}
		c.trailerValue = strings.TrimSpace(value)
		trailer = c.trailerName + ":" + c.trailerValue + "\n"
		if line, err = c.line(false); err != nil {
			return err
		}
	} else if found && name != "x-amz-trailer-signature" {
		return errTrailer
	}
	if c.trailerSigned {
		err = c.verifyTrailer(trailer, line)
	} else if line != "" {
		err = errIncomplete
	}
	if err != nil {
		return err
	}
	if _, err = c.r.ReadByte(); err == nil {
		return errLength
	}
	return err
}

func (c *chunkReader) verifyChunk() error {
	if c.request == nil {
		return nil
	}
	return c.verify(V4+"-PAYLOAD", emptyDigest+"\n")
}

// verifyTrailer checks the line with the signature of the trailer, and reads the final empty line.
func (c *chunkReader) verifyTrailer(trailer, line string) error {
	signature, ok := strings.CutPrefix(line, "x-amz-trailer-signature:")
	if !ok {
		return errIncomplete
	}
	if err := c.emptyLine(); err != nil {
		return err
	}
	c.claimed = strings.TrimSpace(signature)
	c.hash.Write([]byte(trailer))
	return c.verify(V4+"-TRAILER", "")
}

// verify checks the claimed signature against the data that was hashed since the previous one.
func (c *chunkReader) verify(algorithm, extraLine string) error {
	c.text = appendLine(c.request.appendPreamble(c.text[:0], algorithm), c.previous)
	c.text = hex.AppendEncode(append(c.text, extraLine...), c.hash.Sum(c.sum[:0]))
	c.hash.Reset()
	c.mac.Reset()
	c.mac.Write(c.text)
	if !matches(c.mac.Sum(c.sum[:0]), c.claimed) {
		return c.request.mismatch(c.text, c.claimed)
	}
	c.previous = c.claimed
	return nil
}
