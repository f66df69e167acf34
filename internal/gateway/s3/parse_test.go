package s3

import (
	"encoding/xml"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestRangesFollowAmazonS3(t *testing.T) {
	for header, want := range map[string]span{
		"bytes=0-0": {0, 1}, "bytes=3-": {3, 7}, "bytes=-3": {7, 3}, "bytes=-30": {0, 10}, "bytes=5-99999999999999999999999": {5, 5},
		"bytes=5-4": {0, 10}, "bytes=0-1,3-4": {0, 10}, "lines=1-2": {0, 10}, "bytes=-": {0, 10}, "bytes=+1-2": {0, 10},
		"bytes=10-": {}, "bytes=-0": {},
	} {
		if got, _, err := parseRange(header, 10); got != want || errors.Is(err, s3err.InvalidRange) != (want == span{}) {
			t.Errorf("%s: got %v, %v, want %v", header, got, err, want)
		}
	}
}

func TestTheLongestDomainNamesTheBucket(t *testing.T) {
	s := &Server{conf: Config{Domains: func() []string { return []string{"example.com", "S3.example.com."} }}}
	for host, want := range map[string]string{
		"a.b.s3.example.com:9000": "a.b", "s3.example.com": "", "B.localhost": "b", "localhost:1": "", "myexample.com": "", "[::1]:9000": "",
	} {
		if got := s.bucketOfHost(host); got != want {
			t.Errorf("%s: got %q, want %q", host, got, want)
		}
	}
}

func TestThePartTableHoldsTheSizesOfAnyUpload(t *testing.T) {
	for _, c := range []struct {
		count, period int
		checksums     bool
	}{{1, 1, true}, {1000, 2, true}, {wire.PartsMax, 1, false}, {wire.PartsMax, 2, false}, {wire.PartsMax, wire.PartsMax, false}} {
		parts, o := make([]wire.Part, c.count), &wire.BucketObject{Info: wire.ObjectInfo{Parts: uint32(c.count)}}
		for i := range parts {
			parts[i] = wire.Part{Size: uint64(uploadMax) - uint64(i/c.period), Checksum: checksum.SHA256.Sum([]byte{byte(i)})}
			o.Size += parts[i].Size
		}
		o.PartTable = encodePartTable(parts, true)
		got := partsOf(o)
		if len(o.PartTable) > wire.PartTableMax || len(got) != c.count {
			t.Fatalf("%+v: %d bytes hold %d parts", c, len(o.PartTable), len(got))
		}
		for i, p := range got {
			if p.n != parts[i].Size || (p.checksum == parts[i].Checksum) != c.checksums {
				t.Fatalf("%+v: part %d is %+v", c, i+1, p)
			}
		}
	}
}

func TestASlowCopySendsSpacesAndThenItsResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := httptest.NewRecorder()
		r := &request{out: out, body: clientBody{ended: true}}
		r.sendError(r.keepAlive(func() error {
			<-time.After(3*keepAliveInterval + time.Second)
			return errPrecondition
		}))
		if want := xmlDeclaration + "  <Error><Code>PreconditionFailed<"; out.Code != http.StatusOK || !strings.HasPrefix(out.Body.String(), want) {
			t.Errorf("got status %d with %q", out.Code, out.Body)
		}
	})
}

// refusedProperly fails unless the errors are nil or meant for the client.
func refusedProperly(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if e, ok := errors.AsType[*s3err.Error](err); err != nil && (!ok || e.Code == s3err.InternalError) {
			t.Errorf("the client would get an internal error: %v", err)
		}
	}
}

func second[T any](_ T, err error) error { return err }

func FuzzRoute(f *testing.F) {
	f.Add(put, "/b/k?partNumber=1&uploadId=2", "b.localhost")
	f.Add(del, "//k?a;b=%41&tagging", "h:1")
	f.Fuzz(func(t *testing.T, method, target, host string) {
		u, err := url.ParseRequestURI(target)
		if err != nil {
			return
		}
		r := &request{server: &Server{}, in: &http.Request{Method: method, URL: u, Host: host}, out: httptest.NewRecorder()}
		if err = r.parseTarget(); err == nil {
			r.op, err = r.route()
		}
		refusedProperly(t, err, second(r.partNumber()), second(r.uploadID()))
		if err == nil && r.op.name == "PutObject" && (r.query.Has("acl") || r.query.Has("partNumber") || checkKey(r.key) != nil) {
			t.Error("the request would overwrite an object")
		}
	})
}

func FuzzHeaderValues(f *testing.F) {
	for _, seed := range []string{"bytes=1-2", "bytes=-5", "a=b&c", "/bucket/k%20?versionId=null", "2030-01-01T00:00:00Z", `W/"a", *`, "AAAAAA==-2", "ETag,Checksum"} {
		f.Add(seed, uint64(3))
	}
	f.Fuzz(func(t *testing.T, v string, size uint64) {
		s, _, rangeErr := parseRange(v, size)
		c, copyErr := parseCopyRange(v, size)
		if s.off > size || s.n > size-s.off || c.off > size || c.n > size-c.off {
			t.Errorf("%v or %v lies outside the object", s, c)
		}
		version, versionErr := parseVersion(v)
		condition, conditionErr := writeCondition(http.Header{"If-Match": {v}})
		if versionErr == nil && version == wire.LatestVersion || condition.ETag == "" {
			t.Error("a version or a condition is ignored")
		}
		h := http.Header{"X-Amz-Object-Lock-Mode": {"COMPLIANCE"}, "X-Amz-Object-Lock-Retain-Until-Date": {v}, "X-Amz-Checksum-Crc32": {v},
			"X-Amz-Website-Redirect-Location": {v}, "Content-Encoding": {v}, "If-None-Match": {v}, "If-Unmodified-Since": {v}}
		lock, lockErr := parseLockHeaders(h, time.Unix(1, 0))
		if lockErr == nil && lock.Until <= 0 {
			t.Errorf("the retention ends at %d", lock.Until)
		}
		objectConditions.evaluate(h, &wire.BucketObject{})
		refusedProperly(t, rangeErr, copyErr, versionErr, conditionErr, lockErr, second(parseTagHeader(v)), second(parseCopySource(v)),
			second(claimedChecksum(h)), second(storedHeaders(h)), second(parseAttributes([]string{v})), second(parseCount("n", v, 0)))
	})
}

func FuzzDocuments(f *testing.F) {
	for _, seed := range []string{
		"<Delete><Quiet>true</Quiet><Object><Key>k</Key><VersionId>null</VersionId></Object></Delete>",
		"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part></CompleteMultipartUpload>",
		"<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>", aclDocument("id", true),
		"<Tagging><TagSet><Tag><Key>k</Key><Value/></Tag></TagSet></Tagging>",
		"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate></Retention>",
		"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var c lockConfiguration
		refusedProperly(t, second(parseDeleteRequest(data)), second(parsePartList(data)), second(parseTagging(data, objectTagsMax)),
			second(parseACL(data, "id")), second(parsePublicAccessBlock(data)),
			second(parseRetention(data, time.Unix(1, 0))), s3xml.Decode(data, "ObjectLockConfiguration", &c), second(c.settings()))
	})
}

func FuzzPartTable(f *testing.F) {
	f.Add(encodePartTable([]wire.Part{{Size: 2, Checksum: "AAAAAA=="}, {Size: 2, Checksum: "AAAAAA=="}}, true), uint32(2), uint64(4))
	f.Fuzz(func(t *testing.T, table []byte, count uint32, size uint64) {
		parts := partsOf(&wire.BucketObject{Size: size, PartTable: table, Info: wire.ObjectInfo{Parts: count}})
		for _, p := range parts {
			if p.off > size || p.n > size-p.off {
				t.Errorf("part %v lies outside the object", p)
			}
		}
	})
}

func FuzzKeysSurviveReplies(f *testing.F) {
	f.Add("a <b>&\"c\"\r\n+%ü")
	f.Fuzz(func(t *testing.T, key string) {
		x := newXML("Keys")
		x.text("Encoded", urlEncode(key))
		representable := utf8.ValidString(key) && !strings.ContainsFunc(key, func(c rune) bool {
			return c < ' ' && !strings.ContainsRune("\t\r\n", c) || c == 0xfffe || c == 0xffff
		})
		if representable {
			x.text("Plain", key)
		}
		var got struct{ Encoded, Plain string }
		err := xml.Unmarshal(x.finish(), &got)
		if decoded, _ := url.QueryUnescape(got.Encoded); err != nil || decoded != key || representable && got.Plain != key {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
