// Package backupfile writes, reads and stores the files that hold backups of the masters' metadata,
// and the archive of their log.
// docs/internals/format/metadata-backup.md specifies the format.
//
// A file is written and read as a stream, so the memory that it needs does not depend on its size.
package backupfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"regexp"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Magic begins every backup file.
var Magic = header.Magic([]byte("ASHLMBAK"))

const version = 1

// The types of frame.
const (
	frameInfo    = 1
	frameRecords = 2
	frameEnd     = 3
)

// Sizes in bytes.
const (
	frameHead   = 9         // length, checksum and type
	blockTarget = 256 << 10 // of the records in one frame, before compression
	keyMax      = 4 << 10
	valueMax    = 16 << 20
	blockMax    = blockTarget + keyMax + valueMax + 8
	frameMax    = blockMax + 64<<10 // compression can add a little
)

// ID returns the name of the backup that info describes.
func ID(info wire.BackupInfo) string {
	return fmt.Sprintf("%s-%d", time.Unix(0, info.Time).UTC().Format("20060102-150405"), info.Index)
}

// Describe returns a backup without its copies.
func Describe(info wire.BackupInfo) *report.MetadataBackup {
	return &report.MetadataBackup{
		ID: ID(info), Cluster: info.Cluster.String(), Time: time.Unix(0, info.Time).UTC(), History: uint32(info.History), Index: info.Index,
	}
}

var idSyntax = regexp.MustCompile(`^[0-9]{8}-[0-9]{6}-[0-9]{1,20}$`)

// IsID reports whether s has the form of a backup's name.
func IsID(s string) bool { return idSyntax.MatchString(s) }

// Writer writes a backup file.
type Writer struct {
	w       io.Writer
	sum     hash.Hash
	zip     *zstd.Encoder
	block   []byte
	records uint64
}

// NewWriter begins a file.
func NewWriter(w io.Writer, info wire.BackupInfo) (*Writer, error) {
	zip, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(blockTarget))
	if err != nil {
		return nil, err
	}
	out := &Writer{sum: sha256.New(), zip: zip}
	out.w = io.MultiWriter(out.sum, w)
	if _, err := out.w.Write(header.Header{Magic: Magic, Version: version, Cluster: info.Cluster}.Encode()); err != nil {
		return nil, err
	}
	c := wire.Encoder(nil)
	info.Fields(c)
	return out, out.frame(frameInfo, c.Bytes())
}

// Add buffers a record. Keys must ascend. If it returns true, the caller must call Flush before the next Add.
func (w *Writer) Add(key, value []byte) (full bool) {
	w.block = append(binary.LittleEndian.AppendUint32(w.block, uint32(len(key))), key...)
	w.block = append(binary.LittleEndian.AppendUint32(w.block, uint32(len(value))), value...)
	w.records++
	return len(w.block) >= blockTarget
}

// Flush writes the buffered records.
func (w *Writer) Flush() error {
	if len(w.block) == 0 {
		return nil
	}
	packed := w.zip.EncodeAll(w.block, nil)
	w.block = w.block[:0]
	return w.frame(frameRecords, packed)
}

// Close ends the file.
func (w *Writer) Close() error {
	if err := w.Flush(); err != nil {
		return err
	}
	return w.frame(frameEnd, endPayload(w.records, w.sum))
}

func endPayload(records uint64, sum hash.Hash) []byte {
	return sum.Sum(binary.LittleEndian.AppendUint64(nil, records))
}

func (w *Writer) frame(kind byte, payload []byte) error {
	b := make([]byte, frameHead, frameHead+len(payload))
	b[frameHead-1] = kind
	b = append(b, payload...)
	binary.LittleEndian.PutUint32(b, uint32(len(payload)))
	binary.LittleEndian.PutUint32(b[4:], checksum.Of(b[frameHead-1:]))
	_, err := w.w.Write(b)
	return err
}

// Reader reads a backup file. Damage is an error of kind ashlar.Corrupt.
type Reader struct {
	Info wire.BackupInfo

	r   io.Reader
	sum hash.Hash
	off int64
}

// NewReader reads the beginning of a file.
func NewReader(r io.Reader) (*Reader, error) {
	out := &Reader{r: r, sum: sha256.New()}
	b, err := out.read(nil, header.Size)
	if err != nil {
		return nil, err
	}
	h, err := header.Decode(b, header.Header{Magic: Magic, Version: version}, "the backup")
	if err != nil {
		return nil, err
	}
	kind, payload, err := out.frame()
	if err != nil {
		return nil, err
	}
	c := wire.Decoder(payload)
	if out.Info.Fields(c); kind != frameInfo || c.Finish() != nil || out.Info.Cluster != h.Cluster {
		return nil, out.damaged("the description of the backup is invalid")
	}
	return out, nil
}

func (r *Reader) damaged(why string) error {
	return ashlar.E("read the backup", ashlar.Corrupt, "", fmt.Errorf("%s, before byte %d", why, r.off))
}

// read appends n bytes of the file to b. It allocates only as much as the file has.
func (r *Reader) read(b []byte, n int64) ([]byte, error) {
	buf := bytes.NewBuffer(b)
	got, err := io.CopyN(io.MultiWriter(buf, r.sum), r.r, n)
	if r.off += got; errors.Is(err, io.EOF) {
		err = r.damaged("the file is truncated")
	}
	return buf.Bytes(), err
}

func (r *Reader) frame() (kind byte, payload []byte, err error) {
	b, err := r.read(nil, frameHead)
	if err != nil {
		return 0, nil, err
	}
	n := binary.LittleEndian.Uint32(b)
	if n > frameMax {
		return 0, nil, r.damaged("a frame has an invalid length")
	}
	if b, err = r.read(b, int64(n)); err != nil {
		return 0, nil, err
	}
	if checksum.Of(b[frameHead-1:]) != binary.LittleEndian.Uint32(b[4:]) {
		return 0, nil, r.damaged("checksum mismatch")
	}
	return b[frameHead-1], b[frameHead:], nil
}

// Records calls fn, unless it is nil, with each record in the order of keys. fn may keep the slices.
// The records can be trusted only when Records has returned nil.
func (r *Reader) Records(fn func(key, value []byte) error) (count uint64, err error) {
	zip, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(blockMax))
	if err != nil {
		return 0, err
	}
	defer zip.Close()
	var last []byte
	for {
		end := endPayload(count, r.sum)
		kind, payload, err := r.frame()
		switch {
		case err != nil:
			return count, err
		case kind == frameEnd:
			return count, r.finish(bytes.Equal(payload, end))
		case kind != frameRecords:
			return count, r.damaged("a frame has an unknown type")
		}
		block, err := zip.DecodeAll(payload, nil)
		if err != nil {
			return count, r.damaged("a frame cannot be decompressed")
		}
		for c := wire.Decoder(block); len(c.Bytes()) > 0; count++ {
			var key, value []byte
			wire.Blob(c, &key, keyMax)
			wire.Blob(c, &value, valueMax)
			if c.Err() != nil || bytes.Compare(key, last) <= 0 {
				return count, r.damaged("a record is invalid or out of order")
			}
			if last = key; fn == nil {
				continue
			}
			if err := fn(key, value); err != nil {
				return count, err
			}
		}
	}
}

func (r *Reader) finish(sumMatches bool) error {
	if !sumMatches {
		return r.damaged("the SHA-256 of the file does not match")
	}
	switch _, err := io.ReadFull(r.r, make([]byte, 1)); {
	case err == nil:
		return r.damaged("the file continues after its end")
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

// Verify reads a whole file and checks every checksum. Unless id is empty, the file must hold that backup.
func Verify(file io.Reader, id string) (wire.BackupInfo, error) {
	r, err := NewReader(file)
	if err != nil {
		return wire.BackupInfo{}, err
	}
	if id != "" && ID(r.Info) != id {
		return r.Info, r.damaged("the file holds the backup " + ID(r.Info))
	}
	_, err = r.Records(nil)
	return r.Info, err
}
