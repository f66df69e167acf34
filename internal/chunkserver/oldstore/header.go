package oldstore

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	hintStart     = 136
	referenceSize = 2 * pageSize
)

// layouts has the largest chunk size for each offset at which the data can start.
var layouts = []uint32{16 << 20, 32 << 20, 64 << 20}

// chunkHeader is the start of a chunk file.
type chunkHeader struct {
	// key is the file's first name.
	key     Key
	size    uint32
	changed ashlar.Epoch
	origin  wire.Origin
}

// decodeHeader decodes the first page of a chunk file.
func decodeHeader(b []byte, cluster ashlar.ClusterID, name string) (h chunkHeader, err error) {
	_, err = header.Decode(b, expected("ASHLCHNK", 1, cluster), name)
	size, hintEnd := le.Uint32(b[80:]), hintStart+int(le.Uint16(b[86:]))
	if err != nil || checksum.Of(b[64:124]) != le.Uint32(b[124:]) || size < regionSize || size > ashlar.ChunkSizeMax || size&(size-1) != 0 || hintEnd > recordsStart {
		return h, cmp.Or(err, corrupt(name, "the header has a wrong checksum, or no chunk size"))
	}
	h = chunkHeader{key: Key{ashlar.PGID(le.Uint32(b[64:])), ashlar.LayerID(le.Uint64(b[72:])), le.Uint32(b[68:])}, size: size, changed: ashlar.Epoch(le.Uint64(b[96:]))}
	h.origin = wire.Origin{Owner: ashlar.Inode(le.Uint64(b[88:])), UID: le.Uint32(b[108:]), GID: le.Uint32(b[112:]), Mode: le.Uint16(b[116:]), Width: b[118]}
	if b[118] > 0 && b[119] < 32 {
		h.origin.Unit, h.origin.First = 1<<b[119], le.Uint32(b[120:])
	}
	if checksum.Of(b[128:hintEnd]) == le.Uint32(b[104:]) {
		h.origin.Mtime, h.origin.Hint = int64(le.Uint64(b[128:])), string(b[hintStart:hintEnd])
	}
	return h, nil
}

// reference names the stripe of a chunk file. It also has what the released data would show about the records.
type reference struct {
	stripe wire.StripeID
	// released has a bit for each region whose data was removed from the file.
	released [regionsMax / 8]byte
	salt     uint32
	// versions has the low bits of each record's version before the last release, or 0.
	versions []uint16
}

// decodeReference returns the zero reference unless b has an intact one.
func decodeReference(b []byte) (r reference) {
	b, ok := bytes.CutPrefix(b, []byte("ASHLSREF"))
	if !ok || len(b) < 8 || uint64(le.Uint32(b)) > uint64(len(b)-8) || checksum.Of(b[8:][:le.Uint32(b)]) != le.Uint32(b[4:]) {
		return r
	}
	err := decode(b[8:][:le.Uint32(b)], func(c *wire.Codec) {
		r.stripe.Fields(c)
		wire.Text(c, new(string), math.MaxUint16) // the layout, which the shards have too
		wire.Fixed(c, r.released[:])
		wire.U32(c, &r.salt)
		wire.List(c, &r.versions, regionsMax, wire.U16[uint16])
	})
	if err != nil {
		return reference{}
	}
	return r
}

func (r *reference) wasReleased(region int) bool { return r.released[region/8]>>(region%8)&1 != 0 }

// outdates reports whether a record is from shortly before a release of its region. It may then lack cold blocks.
func (r *reference) outdates(region int, record *record) bool {
	const missedMax = 16 // a larger difference means that the version has wrapped around
	if region >= len(r.versions) || r.versions[region] == 0 || slices.ContainsFunc(record.blocks[:], func(b Block) bool { return b.State == Cold }) {
		return false
	}
	missed := r.versions[region] - uint16(record.version)
	return missed > 0 && missed <= missedMax
}
