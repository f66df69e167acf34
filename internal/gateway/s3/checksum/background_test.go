package checksum

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"testing"
)

func TestTheETagOfALargeBodyIsItsMD5Digest(t *testing.T) {
	data := make([]byte, backgroundMin+blockSize+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	for _, size := range []int{backgroundMin, backgroundMin + 1, len(data)} {
		for _, readSize := range []int{1000, blockSize, 3*blockSize + 7} {
			want := md5.Sum(data[:size])
			r := NewReader(bytes.NewReader(data[:size]), int64(size), Request{MD5: want[:]}, nil)
			_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, make([]byte, readSize))
			if err != nil || r.ETag() != hex.EncodeToString(want[:]) {
				t.Errorf("%d bytes in reads of %d: ETag %s, error %v", size, readSize, r.ETag(), err)
			}
		}
	}
}
