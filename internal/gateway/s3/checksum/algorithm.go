// Package checksum computes and verifies the checksums and ETags of S3 objects.
// Checksum values are in Base64, as in the S3 API.
package checksum

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"hash/crc32"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// Algorithm is the name of a checksum algorithm in the S3 API. The empty name means no checksum.
// The methods need one of Algorithms, unless they say otherwise.
type Algorithm string

// The supported algorithms.
const (
	CRC32     Algorithm = "CRC32"
	CRC32C    Algorithm = "CRC32C"
	CRC64NVME Algorithm = "CRC64NVME"
	MD5       Algorithm = "MD5"
	SHA1      Algorithm = "SHA1"
	SHA256    Algorithm = "SHA256"
	SHA512    Algorithm = "SHA512"
	XXHASH64  Algorithm = "XXHASH64"
	XXHASH3   Algorithm = "XXHASH3"
	XXHASH128 Algorithm = "XXHASH128"
)

// Algorithms lists the supported algorithms.
var Algorithms = []Algorithm{CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH128, XXHASH3, XXHASH64}

const headerPrefix = "x-amz-checksum-"

var properties = map[Algorithm]struct {
	size       int    // of a value, in bytes
	polynomial uint64 // of a CRC, in reversed bit order
	new        func() hash.Hash
}{
	CRC32:     {4, crc32.IEEE, func() hash.Hash { return crc32.NewIEEE() }},
	CRC32C:    {4, crc32.Castagnoli, func() hash.Hash { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }},
	CRC64NVME: {8, crc64nvme.NVME, func() hash.Hash { return crc64nvme.New() }},
	MD5:       {md5.Size, 0, md5.New},
	SHA1:      {sha1.Size, 0, sha1.New},
	SHA256:    {sha256.Size, 0, sha256.New},
	SHA512:    {sha512.Size, 0, sha512.New},
	XXHASH64:  {8, 0, func() hash.Hash { return xxhash.New() }},
	XXHASH3:   {8, 0, func() hash.Hash { return xxh3.New() }},
	XXHASH128: {16, 0, func() hash.Hash { return xxh3.New128() }},
}

// Parse returns the algorithm with a name in upper or lower case. It accepts the empty name.
func Parse(name string) (Algorithm, error) {
	a := Algorithm(strings.ToUpper(name))
	if _, ok := properties[a]; ok || a == "" {
		return a, nil
	}
	return "", s3err.InvalidRequest.New("Checksum algorithm provided is unsupported. Please try again with any of the valid types: %s",
		strings.ReplaceAll(fmt.Sprint(Algorithms), " ", ", "))
}

// Header returns the name of the header that carries a checksum, in lower case.
func (a Algorithm) Header() string { return headerPrefix + strings.ToLower(string(a)) }

// New returns a hash whose sum is the checksum before its encoding.
func (a Algorithm) New() hash.Hash { return properties[a].new() }

// Sum returns the checksum of data.
func (a Algorithm) Sum(data []byte) string {
	h := a.New()
	h.Write(data)
	return encode(h.Sum(nil))
}

// Check fails unless value has the syntax of a checksum.
func (a Algorithm) Check(value string) error {
	_, err := a.decode(value)
	return err
}

func encode(sum []byte) string { return base64.StdEncoding.EncodeToString(sum) }

func (a Algorithm) decode(value string) ([]byte, error) {
	sum, err := base64.StdEncoding.DecodeString(value)
	if err != nil || len(sum) != properties[a].size {
		return nil, invalidHeader(a.Header())
	}
	return sum, nil
}

func invalidHeader(name string) error {
	return s3err.InvalidRequest.New("Value for %s header is invalid.", name)
}
