// Package s3test is a small S3 client for tests and benchmarks. It never retries a request.
// It shares no signing code with the server, so each checks the other.
package s3test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

const (
	unsignedPayload = "UNSIGNED-PAYLOAD"
	timeFormat      = "20060102T150405Z"
	region          = "us-east-1"
)

// Client sends path-style requests to one endpoint. It is safe for concurrent use.
type Client struct {
	HTTP     *http.Client // nil means http.DefaultClient
	Endpoint string       // such as http://127.0.0.1:9000
	// AccessKey is empty for anonymous requests.
	AccessKey, Secret string
	// Unsigned leaves the SHA-256 digest of the body out of the signature.
	Unsigned bool
	Now      func() time.Time // nil means time.Now
}

// Request is an S3 request.
type Request struct {
	Method, Bucket, Key string
	Query               url.Values
	Header              http.Header
	Body                []byte
	// Stream replaces Body with Size bytes that are not signed.
	Stream io.Reader
	Size   int64
}

// Response is a complete response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// ETag returns the ETag header without its quotes.
func (r *Response) ETag() string { return strings.Trim(r.Header.Get("ETag"), `"`) }

// Version returns the version ID of the object, if the bucket has versioning.
func (r *Response) Version() string { return r.Header.Get("X-Amz-Version-Id") }

// Header builds a header from pairs of names and values.
func Header(pairs ...string) http.Header {
	h := http.Header{}
	for pair := range slices.Chunk(pairs, 2) {
		h.Add(pair[0], pair[1])
	}
	return h
}

// Do sends a request and reads the response. A status of 300 or more gives both the response and an
// *s3err.Error. An error without a body has a code with only a status. After any other error the
// response is nil, and the request may or may not have taken effect.
func (c *Client) Do(ctx context.Context, r Request) (*Response, error) {
	resp, err := c.Send(ctx, r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	var body bytes.Buffer
	if r.Method != http.MethodHead && resp.ContentLength > 0 {
		body.Grow(int(resp.ContentLength) + bytes.MinRead)
	}
	if _, err := body.ReadFrom(resp.Body); err != nil {
		return nil, err
	}
	out := &Response{Status: resp.StatusCode, Header: resp.Header, Body: body.Bytes()}
	if out.Status >= http.StatusMultipleChoices {
		return out, out.failure()
	}
	return out, nil
}

func (r *Response) failure() error {
	var e struct{ Code, Message string }
	if err := xml.Unmarshal(r.Body, &e); err != nil {
		e.Message = fmt.Sprintf("status %d: %.200s", r.Status, r.Body)
	}
	return &s3err.Error{Code: s3err.Code{Name: e.Code, Status: r.Status}, Message: e.Message}
}

// Send sends a request and returns the response with any status. The caller closes its body.
func (c *Client) Send(ctx context.Context, r Request) (*http.Response, error) {
	req, err := c.NewRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	return cmp.Or(c.HTTP, http.DefaultClient).Do(req)
}

// NewRequest returns a signed HTTP request. A Host or X-Amz-Content-Sha256 in r.Header replaces the default.
func (c *Client) NewRequest(ctx context.Context, r Request) (*http.Request, error) {
	body, size := r.Stream, r.Size
	if body == nil {
		body, size = bytes.NewReader(r.Body), int64(len(r.Body))
	}
	if size == 0 {
		body = http.NoBody
	}
	req, err := http.NewRequestWithContext(ctx, r.Method, c.url(r), body)
	if err != nil {
		return nil, err
	}
	req.ContentLength, req.GetBody = size, nil
	h := req.Header
	for name, values := range r.Header {
		h[http.CanonicalHeaderKey(name)] = values
	}
	req.Host = cmp.Or(h.Get("Host"), req.URL.Host)
	h.Del("Host")
	if c.AccessKey != "" {
		payload := h.Get("X-Amz-Content-Sha256")
		if payload == "" && (c.Unsigned || r.Stream != nil) {
			payload = unsignedPayload
		} else if payload == "" {
			payload = digest(r.Body)
		}
		stamp := c.stamp()
		h.Set("X-Amz-Content-Sha256", payload)
		h.Set("X-Amz-Date", stamp)
		names, lines := canonicalHeaders(req.Host, h)
		h.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+c.AccessKey+"/"+scope(stamp)+", SignedHeaders="+names+
			", Signature="+c.sign(stamp, r, lines, names, payload))
	}
	if h.Get("Accept-Encoding") == "" {
		h.Set("Accept-Encoding", "identity") // otherwise net/http decompresses objects
	}
	return req, nil
}

// Presign returns a presigned URL. Its user must send the headers of the request.
func (c *Client) Presign(r Request, lifetime time.Duration) string {
	_, host, _ := strings.Cut(c.Endpoint, "://")
	stamp := c.stamp()
	names, lines := canonicalHeaders(host, r.Header)
	query := url.Values{
		"X-Amz-Algorithm": {"AWS4-HMAC-SHA256"}, "X-Amz-Credential": {c.AccessKey + "/" + scope(stamp)}, "X-Amz-Date": {stamp},
		"X-Amz-Expires": {strconv.Itoa(int(lifetime / time.Second))}, "X-Amz-SignedHeaders": {names},
	}
	maps.Copy(query, r.Query)
	r.Query = query
	return c.url(r) + "&X-Amz-Signature=" + c.sign(stamp, r, lines, names, unsignedPayload)
}

func (c *Client) stamp() string {
	now := time.Now
	if c.Now != nil {
		now = c.Now
	}
	return now().UTC().Format(timeFormat)
}

func (c *Client) url(r Request) string {
	return strings.TrimSuffix(c.Endpoint+r.path()+"?"+r.query(), "?")
}

var pathEscapes = strings.NewReplacer("+", "%20", "%2F", "/")

func (r *Request) path() string {
	path := "/" + r.Bucket
	if r.Bucket != "" && r.Key != "" {
		path += "/"
	}
	return pathEscapes.Replace(url.QueryEscape(path + r.Key))
}

func (r *Request) query() string { return strings.ReplaceAll(r.Query.Encode(), "+", "%20") }

func canonicalHeaders(host string, h http.Header) (names, lines string) {
	values := map[string]string{"host": host}
	for name, v := range h {
		values[strings.ToLower(name)] = strings.Join(strings.Fields(strings.Join(v, ",")), " ")
	}
	sorted := slices.Sorted(maps.Keys(values))
	for _, name := range sorted {
		lines += name + ":" + values[name] + "\n"
	}
	return strings.Join(sorted, ";"), lines
}

func scope(stamp string) string { return stamp[:8] + "/" + region + "/s3/aws4_request" }

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

func (c *Client) sign(stamp string, r Request, headers, names, payload string) string {
	canonical := strings.Join([]string{r.Method, r.path(), r.query(), headers, names, payload}, "\n")
	text := "AWS4-HMAC-SHA256\n" + stamp + "\n" + scope(stamp) + "\n" + digest([]byte(canonical))
	key := []byte("AWS4" + c.Secret)
	for _, part := range append(strings.Split(scope(stamp), "/"), text) {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(part))
		key = h.Sum(nil)
	}
	return hex.EncodeToString(key)
}
