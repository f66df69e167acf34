package diskimage

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

const (
	// holeSize is the size of the runs of zeros that become holes.
	holeSize = 64 << 10
	// zstdWindowMax is the window of `zstd --long=31`.
	zstdWindowMax = 2 << 30
)

// Stream is the content of a file that may be compressed.
type Stream struct {
	io.Reader
	// Format is the format of the content, detected from its first bytes.
	Format Format
	zstd   *zstd.Decoder
}

// Unpack returns the content of a file, decompressed if the declaration says so. The caller must close it.
func Unpack(r io.Reader, d Declaration) (*Stream, error) {
	s := new(Stream)
	if err := s.start(r); err != nil {
		return nil, err
	}
	if !d.Unpacks(s.Format) {
		if d.Compression != "" {
			return nil, fmt.Errorf("cannot decompress %s data: the content has the format %s", d.Compression, s.Format.Name)
		}
		return s, nil
	}
	r, err := s.decompress(s.Reader)
	if err != nil {
		return nil, decompressionError(s.Format.Name, err)
	}
	if err := s.start(decompressor{r, s.Format.Name}); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// start makes r the content, and detects its format.
func (s *Stream) start(r io.Reader) error {
	buffered := bufio.NewReaderSize(r, holeSize)
	head, err := buffered.Peek(headSize)
	if err != nil && err != io.EOF { // only io.EOF itself is a clean end
		return err
	}
	s.Reader, s.Format = buffered, detectHead(head)
	return nil
}

func (s *Stream) decompress(r io.Reader) (io.Reader, error) {
	switch s.Format.Name {
	case "gzip":
		return gzip.NewReader(r)
	case "xz":
		return xz.NewReader(bufio.NewReader(&xzFooterCheck{r: r}))
	case "bzip2":
		return bzip2.NewReader(r), nil
	}
	d, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(zstdWindowMax), zstd.WithDecoderConcurrency(1))
	if err == nil {
		s.zstd = d
	}
	return d, err
}

// xzFooterCheck fails at the end of a file that lacks the footer of an xz stream. The decoder alone accepts a
// file that is truncated between two blocks.
type xzFooterCheck struct {
	r    io.Reader
	last [2]byte // the last bytes so far that are not zero: zeros may pad a stream
}

func (c *xzFooterCheck) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	data := bytes.TrimRight(p[:n], "\x00")
	for _, b := range data[max(0, len(data)-len(c.last)):] {
		c.last = [2]byte{c.last[1], b}
	}
	if errors.Is(err, io.EOF) && string(c.last[:]) != "YZ" {
		err = errors.New("the xz stream ends without its footer")
	}
	return n, err
}

// Close releases the decoder.
func (s *Stream) Close() {
	if s.zstd != nil {
		s.zstd.Close()
	}
}

// decompressor names the format in errors. That also keeps a truncated file from looking like a short read.
type decompressor struct {
	r      io.Reader
	format string
}

func (d decompressor) Read(p []byte) (int, error) {
	n, err := d.r.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // only io.EOF itself is a clean end
		err = decompressionError(d.format, err)
	}
	return n, err
}

func decompressionError(format string, err error) error {
	return fmt.Errorf("cannot decompress %s data, which may be incomplete or damaged: %w", format, err)
}

// WriteSparse copies a stream to a new private file with holes for zeros, and syncs the file.
func WriteSparse(ctx context.Context, name string, r io.Reader) (err error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var block bytes.Buffer
	zeros := make([]byte, holeSize)
	for offset := int64(0); ctx.Err() == nil; offset += holeSize {
		block.Reset()
		n, err := block.ReadFrom(io.LimitReader(r, holeSize))
		if err == nil && !bytes.Equal(block.Bytes(), zeros[:n]) {
			_, err = f.WriteAt(block.Bytes(), offset)
		}
		if err != nil {
			return err
		}
		if n < holeSize {
			return errors.Join(f.Truncate(offset+n), f.Sync())
		}
	}
	return ctx.Err()
}
