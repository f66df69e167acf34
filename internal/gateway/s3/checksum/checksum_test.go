package checksum

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

func TestAlgorithmsGiveKnownValues(t *testing.T) {
	known := map[Algorithm]string{
		CRC32: "MSpqpg==", CRC32C: "5if0QQ==", CRC64NVME: "SmzZ/LTp1CA=", XXHASH64: "GGCUDikCgi0=",
		XXHASH3: "WkDcP9RMBS8=", XXHASH128: "Kq/YOGmlnDE/55jA7aptxg==",
		MD5: "esZsDxSN6VGbi9JkMSxNZA==", SHA1: "L7XhNBn8iSRoZeejJPR27GJOh0A=", SHA256: "fRpUEnsiJQL1t5tfsIAwYRUqRPkrN+I8ZSe69mXU2po=",
		SHA512: "1xakGIVptoqxtt+sF45XARTN8Oo6HMDjFIbD5BJBvGp2Qk6MN6sm8Jb8he+YhsjLY0GH9P3f9kX7CZ8f9UxrjA==",
	}
	for _, a := range Algorithms {
		if got := a.Sum([]byte("abcdefg")); got != known[a] || a.Check(got) != nil {
			t.Errorf("%s is %s, want %s", a, got, known[a])
		}
	}
}

func TestCombinedCRCsEqualTheCRCOfTheWhole(t *testing.T) {
	data := make([]byte, 300_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for _, a := range []Algorithm{CRC32, CRC32C, CRC64NVME} {
		for _, sizes := range [][]uint64{{0}, {1}, {0, 5, 0}, {65536, 65536, 65536, 1}, {7, 200_001, 99_992}} {
			var parts []Part
			var end uint64
			for _, size := range sizes {
				parts = append(parts, Part{a.Sum(data[end : end+size]), size})
				end += size
			}
			if got, err := a.Combine(FullObject, parts); err != nil || got != a.Sum(data[:end]) {
				t.Errorf("%s of parts %v is %s, %v, want %s", a, sizes, got, err, a.Sum(data[:end]))
			}
		}
	}
}

func TestCompositeValuesHashTheValuesOfTheParts(t *testing.T) {
	got, err := SHA256.Combine(Composite, []Part{{Value: SHA256.Sum(bytes.Repeat([]byte("A"), 1024))}})
	if want := "Ok6Cs5b96ux6+MWQkJO7UBT5sKPBeXBLwvj/hK89smg=-1"; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
	got, err = MultipartETag([]string{"d41d8cd98f00b204e9800998ecf8427e"})
	if want := "59adb24ef3cdbe0297f05b395827453f-1"; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
	if _, err := CRC32.Combine(Composite, []Part{{}}); !errors.Is(err, s3err.InvalidRequest) {
		t.Errorf("a part without a checksum gives %v", err)
	}
}

func TestMultipartTypeDependsOnTheAlgorithm(t *testing.T) {
	const refused = "refused"
	for _, c := range []struct {
		a               Algorithm
		requested, want string
	}{
		{"", "", ""}, {"", Composite, refused}, {CRC32, "", Composite}, {CRC32C, "full_object", FullObject}, {CRC32, "other", refused},
		{CRC64NVME, "", FullObject}, {CRC64NVME, Composite, refused}, {SHA1, FullObject, refused}, {XXHASH64, "", Composite},
	} {
		got, err := c.a.MultipartType(c.requested)
		if errors.Is(err, s3err.InvalidRequest) {
			got = refused
		}
		if got != c.want {
			t.Errorf("%q with %q gives %q, want %q", c.a, c.requested, got, c.want)
		}
	}
}

func header(lines string) http.Header {
	h := http.Header{}
	for line := range strings.SplitSeq(lines, "|") {
		name, value, _ := strings.Cut(line, ":")
		h.Add(name, value)
	}
	return h
}

// requests are headers for the body "abcdefg" with the trailing value "MSpqpg==".
var requests = map[string]error{
	"x-amz-checksum-mode:ENABLED":                                      nil,
	"content-md5:esZsDxSN6VGbi9JkMSxNZA==":                             nil,
	"x-amz-checksum-md5:esZsDxSN6VGbi9JkMSxNZA==":                      nil,
	"x-amz-checksum-crc32:MSpqpg==|x-amz-sdk-checksum-algorithm:crc32": nil,
	"x-amz-trailer:x-amz-checksum-crc32":                               nil,
	"content-md5:":                                                     s3err.InvalidDigest,
	"content-md5:YWJj":                                                 s3err.InvalidDigest,
	"content-md5:AAAAAAAAAAAAAAAAAAAAAA==":                             s3err.BadDigest,
	"x-amz-checksum-crc32:AAAAAA==":                                    s3err.BadDigest,
	"x-amz-trailer:x-amz-checksum-crc32c":                              s3err.BadDigest,
	"x-amz-trailer:x-amz-checksum-sha1":                                s3err.InvalidRequest,
	"x-amz-trailer:x-amz-meta-a":                                       s3err.InvalidRequest,
	"x-amz-trailer:x-amz-checksum-":                                    s3err.InvalidRequest,
	"x-amz-checksum-crc32:":                                            s3err.InvalidRequest,
	"x-amz-checksum-crc16:AAA=":                                        s3err.InvalidRequest,
	"x-amz-checksum-crc32:MSpqpg==|x-amz-checksum-crc32c:5if0QQ==":     s3err.InvalidRequest,
	"x-amz-checksum-crc32:MSpqpg==|x-amz-sdk-checksum-algorithm:SHA1":  s3err.InvalidRequest,
	"x-amz-sdk-checksum-algorithm:CRC32":                               s3err.InvalidRequest,
}

func newReader(lines string, size int64) (*Reader, error) {
	want, err := FromHeader(header(lines))
	return NewReader(iotest.OneByteReader(strings.NewReader("abcdefg")), size, want, func(string) string { return "MSpqpg==" }), err
}

func TestABodyIsVerifiedBeforeItsEnd(t *testing.T) {
	for lines, want := range requests {
		r, err := newReader(lines, 7)
		if err == nil {
			_, err = io.ReadFull(r, make([]byte, 7))
		}
		if !errors.Is(err, want) || err == nil && r.ETag() != "7ac66c0f148de9519b8bd264312c4d64" {
			t.Errorf("%s gives %v and ETag %s, want %v", lines, err, r.ETag(), want)
		}
		if r, err = newReader(lines, -1); err == nil {
			_, err = io.ReadAll(r)
		}
		if !errors.Is(err, want) {
			t.Errorf("%s with an unknown size gives %v, want %v", lines, err, want)
		}
	}
}

func FuzzHeaders(f *testing.F) {
	for lines := range requests {
		f.Add(lines)
	}
	f.Fuzz(func(t *testing.T, lines string) {
		r, err := newReader(lines, 7)
		if err == nil {
			_, err = io.ReadAll(r)
		}
		if _, ok := errors.AsType[*s3err.Error](err); err != nil && !ok {
			t.Fatalf("%v is not an S3 error", err)
		}
		if a := r.want.Algorithm; err == nil && a != "" && r.Value() != a.Sum([]byte("abcdefg")) {
			t.Fatalf("%s is %s", a, r.Value())
		}
	})
}
