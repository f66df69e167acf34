package sigv4

import (
	"bufio"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// These requests and their signatures are the examples of the Amazon S3 API reference.
const (
	exampleSecret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
	exampleHost   = "Host: examplebucket.s3.amazonaws.com\n"
	exampleDate   = "x-amz-date: 20130524T000000Z\n"
	noPayload     = "x-amz-content-sha256: " + emptyDigest + "\n"
	authorization = "Authorization: AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders="

	getObject = "GET /test.txt HTTP/1.1\n" + exampleHost + exampleDate + noPayload + "Range: bytes=0-9\n" + authorization +
		"host;range;x-amz-content-sha256;x-amz-date,Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41\n\n"
	putObject = "PUT /test$file.text HTTP/1.1\n" + exampleHost + exampleDate + "Date: Fri, 24 May 2013 00:00:00 GMT\nContent-Length: 21\n" +
		"x-amz-storage-class: REDUCED_REDUNDANCY\nx-amz-content-sha256: 44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072\n" + authorization +
		"date;host;x-amz-content-sha256;x-amz-date;x-amz-storage-class,Signature=98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd\n\n" +
		"Welcome to Amazon S3."
	getLifecycle = "GET /?lifecycle HTTP/1.1\n" + exampleHost + exampleDate + noPayload + authorization +
		"host;x-amz-content-sha256;x-amz-date,Signature=fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543\n\n"
	listObjects = "GET /?prefix=J&max-keys=2 HTTP/1.1\n" + exampleHost + exampleDate + noPayload + authorization +
		"host;x-amz-content-sha256;x-amz-date,Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7\n\n"
	presigned = "GET /test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request" +
		"&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host" +
		"&X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404 HTTP/1.1\n" + exampleHost + "\n"
	presignedV2 = "GET /johnsmith/photos/puppy.jpg?AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620 HTTP/1.1\n" +
		"Host: s3.amazonaws.com\n\n"
)

var (
	exampleTime = time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC)
	timeV2      = time.Unix(1175139619, 0)
)

func request(t testing.TB, text string) *http.Request {
	t.Helper()
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// open authenticates a request as the server does.
func open(r *http.Request, now time.Time) (*Body, error) {
	s, err := Parse(r, now)
	if err == nil && s != nil {
		err = s.Verify(r, NewSecret(exampleSecret), "")
	}
	if err != nil {
		return nil, err
	}
	return NewBody(r, s)
}

func receive(r *http.Request, now time.Time) error {
	b, err := open(r, now)
	if err == nil {
		_, err = io.Copy(io.Discard, b)
	}
	return err
}

func TestTheExamplesOfAWSAreAccepted(t *testing.T) {
	secret := NewSecret(exampleSecret)
	for _, text := range []string{getObject, putObject, getLifecycle, listObjects, presigned} {
		r := request(t, text)
		s, err := Parse(r, exampleTime)
		if err != nil || s.AccessKey != "AKIAIOSFODNN7EXAMPLE" {
			t.Fatalf("%s: %+v, %v", text, s, err)
		}
		if err := s.Verify(r, NewSecret("wrong"), ""); !errors.Is(err, s3err.SignatureDoesNotMatch) {
			t.Errorf("%s with a wrong secret: %v", text, err)
		}
		if err := errors.Join(s.Verify(r, secret, ""), receive(r, exampleTime)); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	if n := secret.next.Load(); n != 1 {
		t.Errorf("the signing key was derived %d times", n)
	}
}

func TestChangedRequestsAreRefused(t *testing.T) {
	for _, c := range []struct {
		text, old, new string
		want           error
	}{
		{getObject, "bytes=0-9", "  bytes=0-9 \nAccept: any", nil},
		{getObject, ",Sig", ", Sig", nil},
		{putObject, "$", "%24", nil},
		{getLifecycle, "?lifecycle", "?lifecycle=", nil},
		{getObject, "GET", "DELETE", s3err.SignatureDoesNotMatch},
		{getObject, "/test.txt", "/./test.txt", s3err.SignatureDoesNotMatch},
		{getObject, "/test.txt", "/test.txt?acl", s3err.SignatureDoesNotMatch},
		{getObject, "/test.txt", "/test.txt?a;b", s3err.InvalidArgument},
		{getObject, "/test.txt", "/test.txt?X-Amz-Signature=a", s3err.InvalidArgument},
		{getObject, "0-9", "0-8", s3err.SignatureDoesNotMatch},
		{getObject, "examplebucket", "other", s3err.SignatureDoesNotMatch},
		{getObject, "us-east-1", "other", s3err.SignatureDoesNotMatch},
		{getObject, "Range", "x-amz-acl: private\nRange", s3err.AccessDenied},
		{getObject, "Range", "x-amz-security-token: a\nRange", s3err.InvalidToken},
		{getObject, "host;", "", s3err.AccessDenied},
		{getObject, "host;", "host;Host;", s3err.InvalidRequest},
		{getObject, exampleDate, "", s3err.AccessDenied},
		{getObject, noPayload, "", s3err.InvalidRequest},
		{getObject, emptyDigest, "abc", s3err.InvalidArgument},
		{getObject, "/s3/", "/ec2/", s3err.AuthorizationHeaderMalformed},
		{getObject, "/20130524/", "/20130523/", s3err.AuthorizationHeaderMalformed},
		{getObject, "/20130524/", "/2/", s3err.AuthorizationHeaderMalformed},
		{getObject, "Signature=", "Other=", s3err.AuthorizationHeaderMalformed},
		{getObject, "AWS4-HMAC-SHA256", "AWS", s3err.InvalidRequest},
		{getObject, "AWS4-HMAC-SHA256", "Bearer", s3err.InvalidArgument},
		{putObject, "Welcome", "Goodbye", s3err.XAmzContentSHA256Mismatch},
		{putObject, "S3.", "", s3err.IncompleteBody},
		{presigned, "86400", "86401", s3err.SignatureDoesNotMatch},
		{presigned, "86400", "604801", s3err.AuthorizationQueryParametersError},
		{presigned, "86400", "-1", s3err.AuthorizationQueryParametersError},
		{presigned, "&X-Amz-SignedHeaders=host", "", s3err.AuthorizationQueryParametersError},
		{presigned, "Host:", "x-amz-copy-source: a/b\nHost:", s3err.AccessDenied},
		{presignedV2, "", "", nil},
		{presignedV2, "puppy", "kitten", s3err.SignatureDoesNotMatch},
		{presignedV2, "1175139620", "1175139621", s3err.SignatureDoesNotMatch},
		{presignedV2, "1175139620", "1175139619", s3err.AccessDenied},
		{presignedV2, "?", "?retention&", s3err.SignatureDoesNotMatch},
		{presignedV2, "?", "?x-amz-acl=private&", s3err.SignatureDoesNotMatch},
		{presignedV2, "?", "?x-amz-meta-a=1%0Ab&", s3err.InvalidArgument},
		{presignedV2, "?", "?partNumber=1%26versionId%3D2&", s3err.InvalidArgument},
		{presignedV2, "Host:", "x-amz-copy-source: a/b\nHost:", s3err.SignatureDoesNotMatch},
	} {
		now := exampleTime
		if c.text == presignedV2 {
			now = timeV2
		}
		if err := receive(request(t, strings.Replace(c.text, c.old, c.new, 1)), now); !errors.Is(err, c.want) {
			t.Errorf("%.20s with %q for %q: %v, want %v", c.text, c.new, c.old, err, c.want)
		}
	}
}

func TestSignaturesAreValidForALimitedTime(t *testing.T) {
	for _, c := range []struct {
		text string
		age  time.Duration
		want error
	}{
		{getObject, SkewMax, nil}, {getObject, SkewMax + 1, s3err.RequestTimeTooSkewed},
		{getObject, -SkewMax, nil}, {getObject, -SkewMax - 1, s3err.RequestTimeTooSkewed},
		{presigned, 24*time.Hour - 1, nil}, {presigned, 24 * time.Hour, s3err.AccessDenied},
		{presigned, -SkewMax, nil}, {presigned, -SkewMax - 1, s3err.AccessDenied},
	} {
		if err := receive(request(t, c.text), exampleTime.Add(c.age)); !errors.Is(err, c.want) {
			t.Errorf("%.20s after %v: %v, want %v", c.text, c.age, err, c.want)
		}
	}
}

func TestVersion2SignsTheBucketOfAVirtualHost(t *testing.T) {
	r := request(t, strings.Replace(presignedV2, "/johnsmith", "", 1))
	s, err := Parse(r, timeV2)
	if err != nil {
		t.Fatal(err)
	}
	for bucket, want := range map[string]error{"johnsmith": nil, "other": s3err.SignatureDoesNotMatch} {
		if err := s.Verify(r, NewSecret(exampleSecret), bucket); !errors.Is(err, want) {
			t.Errorf("bucket %s: %v, want %v", bucket, err, want)
		}
	}
}

func TestCanonicalRequestsAreSortedAndEscaped(t *testing.T) {
	r := request(t, "PUT /a//../%c3%a4+b%20%7E?b=2&a-b=/&a=x+y&b=1&%c3%a4 HTTP/1.1\nHost: h:9000\nA: x   y\nA: z\nTransfer-Encoding: chunked\n"+noPayload+"\n")
	s := &Signature{AuthType: InHeader, query: r.URL.Query(), headers: "a;host;transfer-encoding"}
	want := "PUT\n/a//../%C3%A4%2Bb%20~\n%C3%A4=&a=x%20y&a-b=%2F&b=1&b=2\na:x y,z\nhost:h:9000\ntransfer-encoding:chunked\n\n" + s.headers + "\n" + emptyDigest
	if got := string(s.canonicalRequest(r)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestParametersOfPresignedURLsBecomeHeaders(t *testing.T) {
	r := request(t, "PUT /?x-amz-meta-a=1&X-Amz-Date=2&x-amz-checksum-crc32=AAAAAA%3D%3D&content-type=3 HTTP/1.1\nHost: h\n\n")
	s := &Signature{Version: V4, query: r.URL.Query()}
	if err := s.copyParameters(r.Header); err != nil || len(r.Header) != 2 || r.Header.Get("x-amz-meta-a") != "1" || r.Header.Get("Content-Type") != "3" {
		t.Errorf("got %v, %v", r.Header, err)
	}
}

func TestFormsSignTheirPolicy(t *testing.T) {
	secret := NewSecret(exampleSecret)
	for signature, fields := range map[string]map[string]string{
		"x-amz-signature": {
			"policy": "e30=", "x-amz-algorithm": V4, "x-amz-credential": "A/20151229/r/s3/aws4_request", "x-amz-date": "20151229T000000Z",
			"x-amz-signature": hex.EncodeToString(mac(secret.derive("20151229", "r"), []byte("e30="))),
		},
		"signature": {"policy": "GET\n\n\n1175139620\n/johnsmith/photos/puppy.jpg", "awsaccesskeyid": "A", "signature": "NpgCjnDzrM+WFzoENXmpNDUsSn8="},
	} {
		for _, want := range []error{nil, s3err.SignatureDoesNotMatch} {
			s, err := ParseForm(fields)
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Verify(nil, secret, ""); !errors.Is(err, want) {
				t.Errorf("%v: %v, want %v", fields, err, want)
			}
			fields["policy"] += "x"
		}
		delete(fields, signature)
		if _, err := ParseForm(fields); !errors.Is(err, s3err.InvalidArgument) {
			t.Errorf("without %s: %v", signature, err)
		}
	}
}

func FuzzRequest(f *testing.F) {
	for _, text := range []string{getObject, putObject, listObjects, presigned, strings.Replace(presignedV2, "=117", "=217", 1)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
		if err != nil {
			return
		}
		s, err := Parse(r, exampleTime)
		if err == nil && s != nil {
			if err = s.Verify(r, NewSecret("another secret"), ""); err == nil {
				t.Fatal("a request was accepted without its secret")
			}
		}
		if _, ok := errors.AsType[*s3err.Error](err); err != nil && !ok {
			t.Fatalf("%v is not an S3 error", err)
		}
	})
}

func TestDefaultPresignedURLsOfBoto3AreAccepted(t *testing.T) {
	for _, line := range []string{
		"GET /bucket/a%20b%2B%C3%A4?versionId=7&response-content-disposition=attachment%3B%20filename%3D%22a%20b%22&AWSAccessKeyId=A&Signature=f%2BX0n79WIOEf0eYsZDz5Uv2azkE%3D&Expires=1798291879",
		"PUT /bucket/k?AWSAccessKeyId=A&Signature=taDe90bkIKUrHtEIpdsYhsMp8Fo%3D&content-type=text%2Fplain&x-amz-meta-a=1%202&Expires=1798291879",
		"PUT /bucket/k?uploadId=9&partNumber=2&AWSAccessKeyId=A&Signature=Z3q%2FxHrUg1IbfpyRgn2sUmtgY%2FM%3D&Expires=1798291879",
		"POST /bucket/k?uploads&AWSAccessKeyId=A&Signature=Zxek%2FTzavIFeEfF8FQMYl7OYaXc%3D&Expires=1798291879",
		"HEAD /bucket?AWSAccessKeyId=A&Signature=wqCMogk5sKYy34sweSpTvKrrhKk%3D&Expires=1798291879",
	} {
		if err := receive(request(t, line+" HTTP/1.1\nHost: h\n\n"), timeV2); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}
