package stream

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// A serialized stream is the magic string, a version byte and a sequence of frames. The checksum of
// a frame continues the checksum of the previous frame, so it also detects missing and reordered frames.
const (
	magic   = "ASHLARSTREAM"
	version = 1
)

// Write serializes the records of src from the position start on.
func Write(ctx context.Context, w io.Writer, src Source, start Position) error {
	h := src.Header()
	h.Start = start
	header, err := json.Marshal(h)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, 256<<10)
	var sum uint32
	frame := func(b []byte) error {
		size := binary.LittleEndian.AppendUint32(nil, uint32(len(b)))
		sum = checksum.Update(checksum.Update(sum, size), b)
		_, _ = out.Write(size) // a bufio.Writer repeats its first error
		_, _ = out.Write(b)
		_, err := out.Write(binary.LittleEndian.AppendUint32(size[:0], sum))
		return err
	}
	_, _ = out.Write(append([]byte(magic), version))
	if err := frame(header); err != nil {
		return err
	}
	err = src.Send(ctx, start, func(r *Record) error {
		b, err := r.Encode()
		if err == nil {
			err = frame(b)
		}
		if err == nil && r.Kind == Data {
			err = frame(r.Data)
		}
		return err
	})
	if err == nil {
		err = frame(nil)
	}
	return errors.Join(err, out.Flush())
}

// Reader is the [Source] for a serialized stream. Send can be called only once.
type Reader struct {
	in     *bufio.Reader
	header Header
	sum    uint32
	offset int64 // of the next frame
	ended  bool  // the last frame was read
}

// NewReader reads the header of a serialized stream.
func NewReader(in io.Reader) (*Reader, error) {
	r := &Reader{in: bufio.NewReaderSize(in, 256<<10)}
	start := make([]byte, len(magic)+1)
	if err := r.fill(start); err != nil {
		return nil, err
	}
	if string(start[:len(magic)]) != magic {
		return nil, ashlar.E("read stream", ashlar.Invalid, "", errors.New("the input is not an Ashlar snapshot stream"))
	}
	if v := start[len(magic)]; v != version {
		return nil, ashlar.E("read stream", ashlar.Version, "", fmt.Errorf("the stream has format version %d; read it with a newer release", v))
	}
	r.offset = int64(len(start))
	b, err := r.frame()
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &r.header); err != nil {
		return nil, r.damaged(err)
	}
	return r, nil
}

func (r *Reader) Header() Header { return r.header }

// Send implements [Source]. It returns nil only if the stream is complete.
func (r *Reader) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	if start.Before(r.header.Start) {
		return ashlar.E("read stream", ashlar.Invalid, r.header.Name, errors.New("the stream resumes a transfer whose earlier part is missing; send the stream from its start"))
	}
	for ctx.Err() == nil {
		b, err := r.frame()
		if r.ended = err == nil && len(b) == 0; err != nil || r.ended {
			return err
		}
		rec, err := Decode(b)
		if err != nil {
			return r.damaged(err)
		}
		if rec.Kind == Clone || rec.Kind == Unreadable {
			return r.damaged(fmt.Errorf("only a backup can have a record of kind %d", rec.Kind))
		}
		if rec.Kind == Data {
			if rec.Data, err = r.frame(); err != nil {
				return err
			}
			if uint64(len(rec.Data)) != rec.Size {
				return r.damaged(errors.New("the data of a record has the wrong length"))
			}
		}
		// Another sender may have divided a file's data differently, so a record that starts
		// before the position can reach beyond it. The whole item is therefore repeated.
		if rec.At.Item < start.Item {
			continue
		}
		if err := emit(rec); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Next returns the stream that follows in the same input, or nil if there is none. It first skips this
// stream, unless Send has read it. Other data, such as padding, is an error only if a stream follows it.
func (r *Reader) Next(ctx context.Context) (*Reader, error) {
	if !r.ended {
		if err := r.Send(ctx, r.header.Start, func(*Record) error { return nil }); err != nil && !errors.Is(err, ashlar.Corrupt) {
			return nil, err
		}
	}
	for adjacent := r.ended; ctx.Err() == nil; adjacent = false {
		b, err := r.in.Peek(len(magic))
		switch {
		case adjacent && len(b) > 0 && strings.HasPrefix(magic, string(b)):
			return NewReader(r.in)
		case errors.Is(err, io.EOF):
			return nil, nil
		case err != nil:
			return nil, err
		case string(b) == magic:
			return nil, r.damaged(errors.New("damaged or unknown data precedes the next stream, which was not applied"))
		}
		_, _ = r.in.Discard(1) // which Peek has buffered
	}
	return nil, ctx.Err()
}

func (r *Reader) frame() ([]byte, error) {
	var size [4]byte
	if err := r.fill(size[:]); err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint32(size[:])
	if n > RecordMax {
		return nil, r.damaged(errors.New("a frame is too long"))
	}
	b := make([]byte, n+4)
	if err := r.fill(b); err != nil {
		return nil, err
	}
	r.sum = checksum.Update(checksum.Update(r.sum, size[:]), b[:n])
	if r.sum != binary.LittleEndian.Uint32(b[n:]) {
		return nil, r.damaged(errors.New("the checksum does not match"))
	}
	r.offset += int64(n) + 8
	return b[:n:n], nil
}

func (r *Reader) fill(b []byte) error {
	_, err := io.ReadFull(r.in, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return r.damaged(errors.New("the stream ends too early"))
	}
	return err
}

func (r *Reader) damaged(cause error) error {
	return ashlar.E("read stream", ashlar.Corrupt, r.header.Name, fmt.Errorf("at byte %d: %w; send the stream again", r.offset, cause))
}
