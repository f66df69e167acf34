package client

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/ashlarfs/ashlar"
)

// A file of changes between two snapshots of an image, all integers little-endian:
//
//	+----------+---------+--------+----------+-------+   +--------+-----+-----+------+-----+
//	| magic    | version | length | header   | crc   |   | offset | len | crc | data | ... |
//	| 8 bytes  | u32     | u32    | JSON     | u32   |   | u64    | u32 | u32 |      |     |
//	+----------+---------+--------+----------+-------+   +--------+-----+-----+------+-----+
//
// The first crc is of all before it, that of a record of its offset, length and
// data. A record with the top bit of len set is of zeros and has no data. The last
// record is of length 0; its offset is how many came before. CRCs are CRC-32C.
const (
	diffMagic     = "ASHLARDF"
	diffVersion   = 1
	diffHeaderMax = 64 << 10
	diffRecordMax = transferPiece
	diffZeros     = 1 << 31
	// diffRecordHead is what a record has before its data.
	diffRecordHead = 16
)

// ImageDiff describes a diff file, which holds the changes between two snapshots of an image.
type ImageDiff struct {
	Image     string        `json:"image"`      // name of the exported image
	From      ImageSnapshot `json:"from"`       // the older snapshot
	To        ImageSnapshot `json:"to"`         // the newer snapshot
	BlockSize uint32        `json:"block_size"` // logical block size of the image
}

// diffHeader is the JSON header of a diff file.
type diffHeader struct {
	ImageDiff
	// Samples identify the contents of the older snapshot. Files of 0.15.0 and earlier have none.
	Samples []imageSample `json:"samples,omitempty"`
}

type diffWriter struct {
	w       *bufio.Writer
	records uint64
}

func (o *diffWriter) header(d *diffHeader) error {
	j, err := json.Marshal(d)
	if err != nil {
		return err
	}
	b := binary.LittleEndian.AppendUint32([]byte(diffMagic), diffVersion)
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(j))), j...)
	_, err = o.w.Write(binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)))
	return err
}

func (o *diffWriter) record(off uint64, p []byte) error {
	n := uint32(len(p))
	if n > 0 && allZeros(p) {
		n, p = n|diffZeros, nil
	}
	b := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, off), n)
	sum := crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, p)
	if _, err := o.w.Write(binary.LittleEndian.AppendUint32(b, sum)); err != nil {
		return err
	}
	o.records++
	_, err := o.w.Write(p)
	return err
}

func (o *diffWriter) end() error {
	if err := o.record(o.records, nil); err != nil {
		return err
	}
	return o.w.Flush()
}

// diffReader reads a file of changes.
type diffReader struct {
	r       *bufio.Reader
	records uint64
	buf     []byte
}

func badDiff(why string) error {
	return ashlar.E("read image diff", ashlar.Corrupt, "", errors.New(why))
}

// header reads the beginning.
func (in *diffReader) header() (*diffHeader, error) {
	head := make([]byte, 16)
	if _, err := io.ReadFull(in.r, head); err != nil || string(head[:8]) != diffMagic {
		return nil, badDiff("the input is not an Ashlar image diff file")
	}
	if v := binary.LittleEndian.Uint32(head[8:]); v != diffVersion {
		return nil, ashlar.E("read image diff", ashlar.Version, "", fmt.Errorf("the diff file has format version %d, but this release supports version %d", v, diffVersion))
	}
	n := binary.LittleEndian.Uint32(head[12:])
	if n > diffHeaderMax {
		return nil, badDiff("the diff file is damaged: its header exceeds the maximum length")
	}
	rest := make([]byte, n+4)
	if _, err := io.ReadFull(in.r, rest); err != nil {
		return nil, badDiff("the header of the diff file is truncated")
	}
	sum := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, rest[:n])
	if binary.LittleEndian.Uint32(rest[n:]) != sum {
		return nil, badDiff("the header of the diff file is damaged")
	}
	d := new(diffHeader)
	if err := json.Unmarshal(rest[:n], d); err != nil {
		return nil, badDiff(err.Error())
	}
	return d, nil
}

// next reads a record; n is 0 at the end, p nil for zeros. p is good until the next
// call.
func (in *diffReader) next() (off uint64, n uint32, p []byte, err error) {
	var head [diffRecordHead]byte
	if _, err := io.ReadFull(in.r, head[:]); err != nil {
		return 0, 0, nil, badDiff("the diff file is truncated")
	}
	off, n = binary.LittleEndian.Uint64(head[:]), binary.LittleEndian.Uint32(head[8:])
	zeros := n&diffZeros != 0
	n &^= diffZeros
	if n > diffRecordMax {
		return 0, 0, nil, badDiff("the diff file is damaged: a record exceeds the maximum length")
	}
	if !zeros {
		if cap(in.buf) < int(n) {
			in.buf = make([]byte, diffRecordMax)
		}
		p = in.buf[:n]
		if _, err := io.ReadFull(in.r, p); err != nil {
			return 0, 0, nil, badDiff("the diff file is truncated")
		}
	}
	if crc32.Update(crc32.Checksum(head[:12], castagnoli), castagnoli, p) != binary.LittleEndian.Uint32(head[12:]) {
		return 0, 0, nil, badDiff("a record in the diff file is damaged")
	}
	if n == 0 && (zeros || off != in.records) {
		return 0, 0, nil, badDiff("records are missing from the diff file")
	}
	in.records++
	return off, n, p, nil
}

// rest reads what is left, which is whole if there is no error.
func (in *diffReader) rest() error {
	for {
		if _, n, _, err := in.next(); err != nil || n == 0 {
			return err
		}
	}
}
