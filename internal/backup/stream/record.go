package stream

import (
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RecordMax is the maximum size of an encoded record, without its data.
const RecordMax = 4 << 20

// XattrsPerRecord is the maximum number of extended attributes in one record.
const XattrsPerRecord = 48

// moreMax limits the MoreXattrs records of an inode. It is above what a volume can store.
const moreMax = 32

// Code encodes or decodes all fields of the record except Data. Call [Record.Check] after decoding.
func (r *Record) Code(c *wire.Codec) {
	wire.U8(c, &r.Kind)
	wire.U64(c, &r.At.Item)
	wire.U64(c, &r.At.Offset)
	wire.U64(c, &r.Inode)
	switch r.Kind {
	case Create:
		r.codeName(c)
		wire.U64(c, &r.Size)
		wire.U32(c, &r.Rdev)
		wire.Text(c, &r.Target, ashlar.SymlinkMax)
	case Link:
		r.codeName(c)
	case Unlink:
		r.codeName(c)
		wire.Bool(c, &r.Gone)
	case Resize:
		wire.U64(c, &r.Size)
	case Clone:
		wire.U64(c, &r.Source)
		wire.Bool(c, &r.Older)
		wire.U64(c, &r.Size)
	case Data, Zero, Unreadable:
		wire.U64(c, &r.Offset)
		wire.U64(c, &r.Size)
	case Attributes:
		wire.U8(c, &r.Type)
		wire.U16(c, &r.Mode)
		wire.U32(c, &r.UID)
		wire.U32(c, &r.GID)
		wire.U32(c, &r.Nlink)
		wire.I64(c, &r.Atime)
		wire.I64(c, &r.Mtime)
		wire.I64(c, &r.Ctime)
		wire.U32(c, &r.More)
		r.codeXattrs(c)
	case MoreXattrs:
		r.codeXattrs(c)
	}
}

func (r *Record) codeXattrs(c *wire.Codec) {
	wire.List(c, &r.Xattrs, XattrsPerRecord, func(c *wire.Codec, x *Xattr) {
		wire.Text(c, &x.Name, ashlar.XattrNameMax)
		wire.Blob(c, &x.Value, ashlar.XattrValueMax)
	})
}

func (r *Record) codeName(c *wire.Codec) {
	wire.U64(c, &r.Dir)
	wire.Text(c, &r.Name, ashlar.NameMax)
	wire.U8(c, &r.Type)
}

// Encode returns the record without its data.
func (r *Record) Encode() ([]byte, error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	if r.Kind == Data && uint64(len(r.Data)) != r.Size {
		return nil, fmt.Errorf("a record of %d bytes has %d bytes of data", r.Size, len(r.Data))
	}
	c := wire.Encoder(nil)
	r.Code(c)
	return c.Bytes(), c.Err()
}

// Decode is the inverse of [Record.Encode].
func Decode(b []byte) (*Record, error) {
	r, c := new(Record), wire.Decoder(b)
	r.Code(c)
	if err := c.Finish(); err != nil {
		return nil, err
	}
	return r, r.Check()
}

// Check rejects a record that no snapshot can produce. In particular, a name is always one path
// component, so it cannot lead out of its directory.
func (r *Record) Check() error {
	const sizeMax = 1 << 62 // the sum of two sizes fits an int64
	named := r.Kind == Create || r.Kind == Link || r.Kind == Unlink
	switch {
	case r.Kind < Create || r.Kind > Unreadable:
		return fmt.Errorf("unknown record kind %d", r.Kind)
	case named && (r.Name == "" || r.Name == "." || r.Name == ".." || strings.ContainsAny(r.Name, "/\x00")):
		return fmt.Errorf("invalid file name %q", r.Name)
	case (named || r.Kind == Attributes) && !r.Type.Valid():
		return fmt.Errorf("unknown file type %d", r.Type)
	case r.Offset >= sizeMax || r.Size >= sizeMax || r.Kind == Data && (r.Size == 0 || r.Size > DataMax):
		return errors.New("an offset or size is out of range")
	case r.More > moreMax:
		return errors.New("an inode has too many extended attributes")
	case r.Mode > ashlar.ModeMask:
		return fmt.Errorf("invalid mode %o", r.Mode)
	}
	return nil
}
