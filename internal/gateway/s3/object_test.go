package s3

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/test/harness"
)

func (w *world) roundTrip() {
	headers := []string{"Content-Type", "text/plain", "Cache-Control", "no-cache", "X-Amz-Meta-Colour", "red"}
	total := 0
	for _, size := range []int{0, 5, batchBytesMax, batchBytesMax + 1, 2*mib + 1} {
		data := content(1, size)
		total += size
		etag := w.ok(put, "dir/a b+c", data, append(headers, "X-Amz-Tagging", "k=v")...).Header.Get("ETag")
		w.ok(get, "dir/a b+c", "", "X-Amz-Checksum-Mode", "ENABLED").is(http.StatusOK, data).has(headers...).
			has("ETag", etag, "X-Amz-Tagging-Count", "1", "X-Amz-Checksum-Crc64nvme", checksum.CRC64NVME.Sum([]byte(data)))
		if file, err := w.volume.ReadFile(w.Name + "/dir/a b+c"); err != nil || string(file) != data {
			w.t.Errorf("the file has %d bytes that differ from the %d of the object: %v", len(file), size, err)
		}
	}
	harness.Eventually(w.t, "the meter has the bytes", func() bool {
		counts := w.meter.Services[meter.S3].Counts()
		return counts[meter.Read].Bytes == uint64(total) && counts[meter.Write].Bytes == uint64(total)
	})
	w.ok(head, "dir/a b+c?response-content-type=a/b", "").has("Content-Type", "a/b", "Content-Length", strconv.Itoa(2*mib+1))
	w.ok(put, "dir/a b+c?tagging", "<Tagging><TagSet><Tag><Key>x</Key><Value>y</Value></Tag></TagSet></Tagging>")
	w.ok(get, "dir/a b+c?tagging", "").contains("<TagSet><Tag><Key>x</Key><Value>y</Value></Tag></TagSet>")
	w.fails(s3err.BucketNotEmpty, del, "", "")
	w.ok(del, "dir/a b+c", "").is(http.StatusNoContent, "")
	w.fails(s3err.NoSuchKey, get, "dir/a b+c", "")
	w.ok(del, "", "")
	w.fails(s3err.NoSuchBucket, get, "dir/a b+c", "")
}

func (w *world) badBodies() {
	other := []byte("other")
	for _, data := range []string{"small", content(1, 2*mib)} {
		w.fails(s3err.BadDigest, put, "k", data, "Content-MD5", checksum.MD5.Sum(other))
		w.fails(s3err.BadDigest, put, "k", data, "X-Amz-Checksum-Crc32", checksum.CRC32.Sum(other))
		w.fails(s3err.XAmzContentSHA256Mismatch, put, "k", data, "X-Amz-Content-Sha256", strings.Repeat("0", 64))
		w.fails(s3err.MetadataTooLarge, put, "k", data, "X-Amz-Meta-A", strings.Repeat("a", metadataMax))
	}
	w.fails(s3err.KeyTooLongError, put, strings.Repeat("k", 1025), "data")
	w.fails(s3err.MaxMessageLengthExceeded, put, "?tagging", strings.Repeat(" ", documentMax+1))
	w.fails(s3err.NoSuchKey, get, "k", "")
}

func (w *world) conditionalReads() {
	etag := w.ok(put, "k", "0123456789").Header.Get("ETag")
	w.ok(get, "k", "", "Range", "bytes=2-4", "X-Amz-Checksum-Mode", "ENABLED").is(http.StatusPartialContent, "234").
		has("Content-Range", "bytes 2-4/10", "X-Amz-Checksum-Crc64nvme", "")
	w.ok(get, "k", "", "Range", "bytes=2-4", "If-Range", `"old"`).is(http.StatusOK, "0123456789")
	w.fails(s3err.InvalidRange, get, "k", "", "Range", "bytes=10-")
	w.fails(s3err.PreconditionFailed, get, "k", "", "If-Match", `"old"`)
	w.fails(s3err.PreconditionFailed, get, "k", "", "If-Unmodified-Since", httpTime(0))
	modified := w.ok(get, "k", "", "If-Match", etag, "If-Unmodified-Since", httpTime(0)).Header.Get("Last-Modified")
	unchanged := s3err.Code{Status: http.StatusNotModified}
	w.fails(unchanged, get, "k", "", "If-None-Match", `"old", W/`+etag).has("ETag", etag)
	w.fails(unchanged, get, "k", "", "If-Modified-Since", modified)
}

func (w *world) conditionalWrites() {
	gateways := []*world{w, w.elsewhere(), w.elsewhere()}
	race := func(round string, header ...string) {
		var wins atomic.Int32
		var racers sync.WaitGroup
		for i := range 32 {
			racers.Go(func() {
				if _, err := gateways[i%3].Put(w.ctx, "k", []byte(round+strconv.Itoa(i)), header...); err == nil {
					wins.Add(1)
				} else if !errors.Is(err, s3err.PreconditionFailed) {
					w.t.Error(err)
				}
			})
		}
		if racers.Wait(); wins.Load() != 1 {
			w.t.Errorf("%d writes with %q have won", wins.Load(), header)
		}
	}
	w.fails(s3err.NoSuchKey, put, "k", "data", "If-Match", `"old"`)
	race("a", "If-None-Match", "*")
	race("b", "If-Match", w.ok(head, "k", "").ETag())
	w.fails(s3err.PreconditionFailed, put, "k", "data", "If-Match", `""`)
	w.fails(s3err.PreconditionFailed, del, "k", "", "If-Match", `"old"`)
	w.fails(s3err.PreconditionFailed, del, "k", "", "X-Amz-If-Match-Size", "99")
	w.ok(del, "k", "", "If-Match", w.ok(head, "k", "").ETag())
}

func (w *world) listings() {
	keys := []string{"../up", "/lead", "a", "a b+<c>&%41", "a-b", "a/", "a//b", "a/b", "b/c/d", "ü"}
	for _, key := range keys {
		w.ok(put, key, "")
	}
	for delimiter, want := range map[string][]string{"": keys, "/": {"../", "/", "a", "a b+<c>&%41", "a-b", "a/", "b/", "ü"}} {
		var got []string
		for query := (url.Values{"max-keys": {"1"}, "delimiter": {delimiter}}); query != nil; {
			page, err := w.Page(w.ctx, query)
			w.must(err)
			for _, o := range page.Objects {
				got = append(got, o.Key)
			}
			got, query = append(got, page.Prefixes...), page.Next
		}
		if !slices.Equal(got, want) {
			w.t.Errorf("with delimiter %q: got %q, want %q", delimiter, got, want)
		}
	}
	w.ok(get, "?marker=a&max-keys=1&encoding-type=url", "").contains("<Key>a%20b%2B%3Cc%3E%26%2541</Key>", "<IsTruncated>true")
	w.ok(get, "?max-keys=0", "").contains("<IsTruncated>false")
	w.fails(s3err.InvalidArgument, get, "?max-keys=-1", "")
}

func (w *world) batchDeletion() {
	body := "<Delete>"
	for i := range 2 * deleteConcurrency {
		w.ok(put, "d/"+strconv.Itoa(i), "")
		body += fmt.Sprintf("<Object><Key>d/%d</Key></Object>", i)
	}
	w.ok(put, "kept", "data")
	body += "<Object><Key>missing</Key></Object><Object><Key>kept</Key><ETag>old</ETag></Object></Delete>"
	w.ok(post, "?delete", body).contains("<Deleted><Key>d/63</Key></Deleted><Deleted><Key>missing</Key></Deleted>",
		"<Error><Key>kept</Key><Code>PreconditionFailed</Code>")
	w.ok(get, "?list-type=2", "").contains("<KeyCount>1</KeyCount>", "<Key>kept</Key>")
}

func (w *world) copies() {
	for _, data := range []string{"small", content(1, mib)} {
		source := w.Name + "/from"
		etag := w.ok(put, "from", data, "X-Amz-Meta-A", "old", "X-Amz-Tagging", "k=v").Header.Get("ETag")
		w.ok(put, "to", "", "X-Amz-Copy-Source", source, "X-Amz-Meta-A", "ignored")
		w.ok(get, "to", "").is(http.StatusOK, data).has("ETag", etag, "X-Amz-Meta-A", "old", "X-Amz-Tagging-Count", "1")
		w.fails(s3err.InvalidRequest, put, "from", "", "X-Amz-Copy-Source", source)
		w.ok(put, "from", "", "X-Amz-Copy-Source", source, "X-Amz-Metadata-Directive", "REPLACE", "X-Amz-Meta-A", "new")
		w.ok(get, "from", "").is(http.StatusOK, data).has("X-Amz-Meta-A", "new")
		w.ok(put, "to", "", "X-Amz-Copy-Source", source, "X-Amz-Checksum-Algorithm", "SHA1").contains(checksum.SHA1.Sum([]byte(data)))
		w.fails(s3err.PreconditionFailed, put, "to", "", "X-Amz-Copy-Source", source, "X-Amz-Copy-Source-If-None-Match", etag)
		w.fails(s3err.PreconditionFailed, put, "to", "", "X-Amz-Copy-Source", source, "If-None-Match", "*")
		w.fails(s3err.NoSuchKey, put, "to", "", "X-Amz-Copy-Source", source+"2").contains("<Key>from2</Key>")
	}
}

func (w *world) multipart() {
	first, last := content(1, partSizeMin), "the end"
	id, err := w.BeginUpload(w.ctx, "k", "Content-Type", "a/b")
	w.must(err)
	part := func(n int) string { return fmt.Sprintf("k?uploadId=%s&partNumber=%d", id, n) }
	w.ok(put, "source", "not "+last)
	etag1 := w.ok(put, part(1), first, "X-Amz-Checksum-Crc32", checksum.CRC32.Sum([]byte(first))).ETag()
	w.ok(put, part(3), "", "X-Amz-Copy-Source", w.Name+"/source", "X-Amz-Copy-Source-Range", "bytes=4-10")
	etag2 := w.ok(put, part(2), last).ETag()
	w.ok(get, "k?max-parts=2&uploadId="+id, "").contains("<NextPartNumberMarker>2<", "<IsTruncated>true")
	w.ok(get, "?uploads", "").contains("<UploadId>" + id)
	one, two, three := s3test.Part{PartNumber: 1, ETag: etag1}, s3test.Part{PartNumber: 2, ETag: etag2}, s3test.Part{PartNumber: 3, ETag: etag2}
	for code, parts := range map[s3err.Code][]s3test.Part{
		s3err.InvalidPartOrder: {two, one}, s3err.EntityTooSmall: {two, three}, s3err.InvalidPart: {{PartNumber: 1, ETag: etag2}},
	} {
		if _, err := w.CompleteUpload(w.ctx, "k", id, parts); !errors.Is(err, code) {
			w.t.Errorf("parts %v: got %v, want %v", parts, err, code)
		}
	}
	want, err := checksum.MultipartETag([]string{etag1, etag2})
	w.must(err)
	for range 2 {
		if r, err := w.CompleteUpload(w.ctx, "k", id, []s3test.Part{one, three}, "If-None-Match", "*"); err != nil || r.ETag() != want {
			w.t.Fatalf("complete: %v, %v", r, err)
		}
	}
	w.ok(get, "k", "", "X-Amz-Checksum-Mode", "ENABLED").is(http.StatusOK, first+last).
		has("Content-Type", "a/b", "X-Amz-Checksum-Crc64nvme", checksum.CRC64NVME.Sum([]byte(first+last)))
	w.ok(get, "k?partNumber=2", "").is(http.StatusPartialContent, last).has("X-Amz-Mp-Parts-Count", "2")
	w.fails(s3err.InvalidPartNumber, get, "k?partNumber=3", "")
	w.fails(s3err.NoSuchUpload, put, part(1), last)

	id, err = w.BeginUpload(w.ctx, "k", "X-Amz-Checksum-Algorithm", "SHA256")
	w.must(err)
	sum := checksum.SHA256.Sum([]byte(last))
	w.fails(s3err.InvalidRequest, put, part(1), last)
	w.ok(put, part(1), last, "X-Amz-Checksum-Sha256", sum)
	list := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag2 + "</ETag><ChecksumSHA256>" + sum + "</ChecksumSHA256></Part></CompleteMultipartUpload>"
	w.fails(s3err.BadDigest, post, "k?uploadId="+id, list, "X-Amz-Checksum-Sha256", sum+"-1")
	w.ok(post, "k?uploadId="+id, list).contains("-1</ChecksumSHA256><ChecksumType>COMPOSITE<")
	w.ok(get, "k?attributes", "", "X-Amz-Object-Attributes", "ObjectParts").contains("<Size>7</Size><ChecksumSHA256>" + sum)
}

const enableVersioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"

func (w *world) versions() {
	w.ok(put, "k", "zero").has("X-Amz-Version-Id", "")
	w.ok(put, "?versioning", enableVersioning)
	w.ok(get, "?versioning", "").contains("<Status>Enabled<")
	one := w.ok(put, "k", "one").Version()
	marker := w.ok(del, "k", "").has("X-Amz-Delete-Marker", "true").Version()
	w.fails(s3err.NoSuchKey, get, "k", "").has("X-Amz-Delete-Marker", "true")
	w.fails(s3err.MethodNotAllowed, get, "k?versionId="+marker, "")
	w.ok(get, "k?versionId=null", "").is(http.StatusOK, "zero")
	w.fails(s3err.InvalidArgument, del, "k?versionId=0000000000000000", "")
	w.ok(get, "?versions&max-keys=1&key-marker=k&version-id-marker="+marker, "").contains("<VersionId>"+one, "<NextVersionIdMarker>"+one)
	w.ok(del, "k?versionId="+marker, "").has("X-Amz-Delete-Marker", "true")
	w.holds("k", "one")
	w.ok(del, "k?versionId="+one, "")
	w.fails(s3err.NoSuchVersion, get, "k?versionId="+one, "")
}

func (w *world) locks() {
	const configuration = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>" +
		"<Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
	bypass := []string{"X-Amz-Bypass-Governance-Retention", "true"}
	w.fails(s3err.InvalidRequest, put, "k", "data", "X-Amz-Object-Lock-Legal-Hold", "ON")
	w.fails(s3err.InvalidBucketState, put, "?object-lock", configuration)
	w.ok(put, "?versioning", enableVersioning)
	w.ok(put, "?object-lock", configuration)
	version := "k?versionId=" + w.ok(put, "k", "data", "X-Amz-Object-Lock-Legal-Hold", "ON").Version()
	w.ok(head, "k", "").has("X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Legal-Hold", "ON")
	w.ok(put, "k?retention", string(w.ok(get, "k?retention", "").Body)) // the same date is not earlier
	w.fails(s3err.AccessDenied, put, "k?retention", "<Retention/>")
	w.fails(s3err.AccessDenied, del, version, "", bypass...)
	w.ok(put, "k?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	w.fails(s3err.AccessDenied, del, version, "")
	w.withBucket("").fails(s3err.AccessDenied, del, version, "", bypass...)
	w.ok(del, version, "", bypass...)
	for _, date := range []string{"9999-01-01T00:00:00Z", time.Now().Add(-time.Hour).Format(time.RFC3339)} {
		w.fails(s3err.InvalidArgument, put, "k", "data", "X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", date)
	}
}

func (w *world) configuration() {
	other := w.elsewhere()
	for _, c := range []struct {
		name, document, shown string
		missing               s3err.Code
	}{
		{"tagging", "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>", "<Key>k</Key>", s3err.NoSuchTagSet},
		{"cors", "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
			"<AllowedOrigin>*<", s3err.NoSuchCORSConfiguration},
		{"lifecycle", "<LifecycleConfiguration><Rule><ID>r</ID><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>",
			"<Days>1<", s3err.NoSuchLifecycleConfiguration},
		{"policy", w.policy(`"Effect":"Allow","Principal":"*","Action":"s3:GetObject"`), "s3:GetObject", s3err.NoSuchBucketPolicy},
	} {
		w.ok(put, "?"+c.name, c.document)
		other.ok(get, "?"+c.name, "").contains(c.shown)
		other.ok(del, "?"+c.name, "")
		w.fails(c.missing, get, "?"+c.name, "")
		w.ok(put, "?"+c.name, c.document)
	}
	if got := w.ok(put, "k", "data").Header.Get("X-Amz-Expiration"); !strings.HasSuffix(got, `rule-id="r"`) {
		w.t.Errorf("x-amz-expiration is %q", got)
	}
	origin := []string{"Origin", "https://example.com"}
	w.anonymous().ok(http.MethodOptions, "k", "", append(origin, "Access-Control-Request-Method", get)...).has("Access-Control-Allow-Origin", "*")
	w.fails(s3err.NoSuchKey, get, "missing", "", origin...).has("Access-Control-Allow-Origin", "*")
	w.ok(put, "k?acl", string(w.ok(get, "k?acl", "").Body))
}

func (w *world) unsupported() {
	w.ok(put, "k", "data")
	for _, query := range []string{"restore", "unknown", "unknown=1", "tagging&acl"} {
		w.fails(s3err.NotImplemented, put, "k?"+query, "other")
		w.fails(s3err.NotImplemented, del, "k?"+query, "")
	}
	for _, header := range [][]string{
		{"X-Amz-Server-Side-Encryption", "AES256"}, {"X-Amz-Server-Side-Encryption-Customer-Key", "x"}, {"X-Amz-Acl", "public-read-write"},
		{"X-Amz-Grant-Read", "id=x"}, {"X-Amz-Storage-Class", "GLACIER"}, {"If-Unmodified-Since", httpTime(0)}, {"If-None-Match", "x"},
		{"X-Amz-Write-Offset-Bytes", "4"}, {"Content-Range", "bytes 0-4/9"},
	} {
		w.fails(s3err.NotImplemented, put, "k", "other", header...)
	}
	w.fails(s3err.NotImplemented, del, "k", "", "If-None-Match", "*")
	w.fails(s3err.NotImplemented, del, "?website", "")
	w.fails(s3err.InvalidArgument, put, "k?partNumber=1", "other")
	w.fails(s3err.InvalidArgument, put, "k?versionId=null", "other")
	for _, suffix := range []string{"v=2", "download", "iefix&v=2"} {
		w.holds("k?"+suffix, "data")
	}
}
