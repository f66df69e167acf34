package shardstore

import (
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A shard file consists of the header page, the data, a checksum for each page of the data, and the layout.
// The name determines the offsets of the data and checksums, so reads do not need the header.
const (
	pageSize   = stripe.PageSize
	dataOffset = pageSize
	sumSize    = 4
)

// The magic numbers of a shard and of the scrub's cursor.
var (
	ShardMagic  = header.Magic([]byte("ASHLSHRD"))
	CursorMagic = header.Magic([]byte("ASHLSCUR"))
)

func commonHeader(magic header.Magic, cluster ashlar.ClusterID) header.Header {
	return header.Header{Magic: magic, Version: 1, Cluster: cluster}
}

func sumsOffset(id wire.StripeID) int64 { return dataOffset + int64(id.ShardSize) }

func layoutOffset(id wire.StripeID) int64 {
	return sumsOffset(id) + int64(id.ShardSize/pageSize*sumSize)
}

// Salt ties the checksums of a shard to its identity, so that misplaced data does not verify.
type Salt uint32

// SaltOf returns the salt of a shard.
func SaltOf(id wire.StripeID, position uint8) Salt {
	c := wire.Encoder(make([]byte, 0, 64))
	id.Fields(c)
	wire.U8(c, &position)
	return Salt(checksum.Of(c.Bytes()))
}

// Sum returns the checksum of the page at an offset of the shard's data.
func (s Salt) Sum(off int, page []byte) uint32 {
	return checksum.Update(uint32(s)+uint32(off/pageSize), page[:pageSize])
}

// fileHeader is the content of the header page.
type fileHeader struct {
	stripe    wire.StripeID
	position  uint8
	layoutLen uint32
	layoutSum uint32
	info      wire.ShardInfo // without the layout
}

func (h *fileHeader) fields(c *wire.Codec) {
	h.stripe.Fields(c)
	wire.U8(c, &h.position)
	wire.U32(c, &h.layoutLen)
	wire.U32(c, &h.layoutSum)
	h.info.Fields(c)
}

func encodeHeader(cluster ashlar.ClusterID, id wire.StripeID, position uint8, info wire.ShardInfo) ([]byte, error) {
	h := fileHeader{stripe: id, position: position, layoutLen: uint32(len(info.Layout)), layoutSum: checksum.Of(info.Layout), info: info}
	h.info.Layout = nil
	h.info.Origin.Hint = info.Origin.Hint[max(0, len(info.Origin.Hint)-wire.HintMax):]
	return encodeRecord(commonHeader(ShardMagic, cluster), pageSize, h.fields)
}

func decodeHeader(cluster ashlar.ClusterID, page []byte) (h fileHeader, err error) {
	err = decodeRecord(commonHeader(ShardMagic, cluster), page, h.fields)
	if err == nil && (h.layoutLen > wire.LayoutMax || len(h.info.Hashes) != h.stripe.Code.Shards()) {
		err = errors.New("the header does not describe the stripe")
	}
	return h, err
}

// encodeRecord returns size bytes: the common header, the fields, zeros, and a checksum of all these.
func encodeRecord(common header.Header, size int, fields func(*wire.Codec)) ([]byte, error) {
	c := wire.Encoder(common.Encode())
	fields(c)
	if len(c.Bytes()) > size-sumSize {
		c.Fail("the header has %d bytes and does not fit into %d", len(c.Bytes()), size)
	}
	b := make([]byte, size-sumSize, size)
	copy(b, c.Bytes())
	return binary.LittleEndian.AppendUint32(b, checksum.Of(b)), c.Err()
}

func decodeRecord(common header.Header, b []byte, fields func(*wire.Codec)) error {
	end := len(b) - sumSize
	if end < header.Size || checksum.Of(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return errors.New("the header's checksum does not match")
	}
	if _, err := header.Decode(b, common, ""); err != nil {
		return err
	}
	c := wire.Decoder(b[header.Size:end])
	fields(c)
	return c.Err()
}
