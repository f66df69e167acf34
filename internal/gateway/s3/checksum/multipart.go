package checksum

import (
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// The types of checksum.
const (
	// FullObject is the checksum of all data of an object.
	FullObject = "FULL_OBJECT"
	// Composite is the checksum of the checksums of the parts, followed by "-" and their number.
	Composite = "COMPOSITE"
)

// MultipartType returns the checksum type of a multipart upload. The requested type may be empty.
// If the algorithm is empty too, so is the result.
func (a Algorithm) MultipartType(requested string) (string, error) {
	switch typ := strings.ToUpper(requested); {
	case typ != "" && typ != FullObject && typ != Composite:
		return "", invalidHeader("x-amz-checksum-type")
	case a == "" && typ != "":
		return "", s3err.InvalidRequest.New("The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.")
	case typ == FullObject && properties[a].polynomial == 0, typ == Composite && a == CRC64NVME:
		return "", s3err.InvalidRequest.New("The %s checksum type cannot be used with the %s checksum algorithm.", typ, strings.ToLower(string(a)))
	case typ != "" || a == "":
		return typ, nil
	case a == CRC64NVME:
		return FullObject, nil
	}
	return Composite, nil
}

// Part is the checksum and the size of a part.
type Part struct {
	Value string
	Size  uint64
}

// Combine returns the checksum of an object from the checksums of its parts.
func (a Algorithm) Combine(typ string, parts []Part) (string, error) {
	typ, err := a.MultipartType(typ)
	if err != nil || a == "" {
		return "", err
	}
	p := properties[a]
	h, field := p.new(), crcField{polynomial: p.polynomial}
	if typ == FullObject {
		field.one = 1 << (8*p.size - 1)
	}
	var crc, size, shift uint64
	for i, part := range parts {
		sum, err := a.decode(part.Value)
		if err != nil {
			return "", err
		}
		if typ == Composite {
			h.Write(sum)
			continue
		}
		if i == 0 || part.Size != size { // most parts have the same size
			size, shift = part.Size, field.shift(part.Size)
		}
		var wide [8]byte
		copy(wide[8-p.size:], sum)
		crc = field.multiply(crc, shift) ^ binary.BigEndian.Uint64(wide[:])
	}
	if typ == Composite {
		return encode(h.Sum(nil)) + "-" + strconv.Itoa(len(parts)), nil
	}
	return encode(binary.BigEndian.AppendUint64(nil, crc)[8-p.size:]), nil
}

// crcField is the arithmetic of polynomials modulo a CRC polynomial, in reversed bit order. As in
// zlib's crc32_combine, the CRC of A followed by B is CRC(A) * x^(bits of B) + CRC(B).
type crcField struct{ polynomial, one uint64 }

func (f crcField) multiply(a, b uint64) (product uint64) {
	for bit := f.one; bit != 0; bit >>= 1 {
		if a&bit != 0 {
			product ^= b
		}
		b = b>>1 ^ f.polynomial*(b&1)
	}
	return product
}

// shift returns x^(8*bytes).
func (f crcField) shift(bytes uint64) uint64 {
	result := f.one
	for power := f.one >> 8; bytes != 0; bytes >>= 1 {
		if bytes&1 != 0 {
			result = f.multiply(result, power)
		}
		power = f.multiply(power, power)
	}
	return result
}

// MultipartETag returns the ETag of an object from the ETags of its parts. ETags have no quotes here.
func MultipartETag(etags []string) (string, error) {
	h := md5.New()
	for _, etag := range etags {
		sum, err := hex.DecodeString(etag)
		if err != nil || len(sum) != md5.Size {
			return "", s3err.InvalidPart.New("The ETag %.64q of a part is not an MD5 digest.", etag)
		}
		h.Write(sum)
	}
	return fmt.Sprintf("%x-%d", h.Sum(nil), len(etags)), nil
}
