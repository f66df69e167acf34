package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	mib        = 1 << 20
	bucketName = "demo" // the bucket of `ashlar dev up --s3`
	region     = "us-east-1"
)

// pattern is the content of every object, repeated as often as necessary. It does not compress.
var pattern = func() []byte {
	b := make([]byte, 16*mib)
	_, _ = rand.Read(b) // It never fails.
	return b
}()

// endpoint is an S3 server with a key for it.
type endpoint struct{ addr, accessKey, secret string }

// client is one HTTP connection. It writes requests directly to the socket and does not hash
// bodies, so that it leaves the CPU to the server.
type client struct {
	endpoint
	conn net.Conn
	in   *bufio.Reader
	buf  []byte

	day        string // for which signingKey is valid
	signingKey []byte
}

// with calls f with a new client. The connection is closed when f returns or ctx ends.
func (e endpoint) with(ctx context.Context, f func(*client) error) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", e.addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return f(&client{endpoint: e, conn: conn, in: bufio.NewReaderSize(conn, 32<<10), buf: make([]byte, mib)})
}

// each calls f for the numbers 0 to n-1, on several connections at once.
func (e endpoint) each(ctx context.Context, n, connections int, f func(c *client, i int) error) error {
	var next atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range connections {
		group.Go(func() error {
			return e.with(ctx, func(c *client) error {
				for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
					if err := f(c, i); err != nil {
						return err
					}
				}
				return nil
			})
		})
	}
	return group.Wait()
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// header returns the header of a request with Signature Version 4. The key must need no escaping.
func (c *client) header(method, key string, query url.Values, size int64) []byte {
	const signed, payload = "host;x-amz-content-sha256;x-amz-date", "UNSIGNED-PAYLOAD"
	now := time.Now().UTC().Format("20060102T150405Z")
	if day := now[:8]; day != c.day {
		c.day, c.signingKey = day, mac(mac(mac(mac([]byte("AWS4"+c.secret), day), region), "s3"), "aws4_request")
	}
	path, scope, encoded := "/"+bucketName, c.day+"/"+region+"/s3/aws4_request", query.Encode()
	if key != "" {
		path += "/" + key
	}
	canonical := fmt.Appendf(nil, "%s\n%s\n%s\nhost:%s\nx-amz-content-sha256:%s\nx-amz-date:%s\n\n%s\n%[5]s", method, path, encoded, c.addr, payload, now, signed)
	signature := mac(c.signingKey, fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", now, scope, sha256.Sum256(canonical)))
	if encoded != "" {
		path += "?" + encoded
	}
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\nX-Amz-Content-Sha256: %s\r\nX-Amz-Date: %s\r\n"+
		"Authorization: AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x\r\n\r\n",
		method, path, c.addr, size, payload, now, c.accessKey, scope, signed, signature)
}

// do sends a request whose body is size bytes of repeated data. The caller must close the body of the
// response, which reads it to its end.
func (c *client) do(method, key string, query url.Values, data []byte, size int64) (*http.Response, error) {
	request := net.Buffers{c.header(method, key, query, size)}
	for rest := size; rest > 0; rest -= int64(len(data)) {
		request = append(request, data[:min(rest, int64(len(data)))])
	}
	if _, err := request.WriteTo(c.conn); err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, key, err)
	}
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, key, err)
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body) // The status alone explains the failure too.
		return nil, fmt.Errorf("%s %s: %s: %s", method, key, resp.Status, text)
	}
	return resp, nil
}

// put stores an object or a part, and returns its ETag.
func (c *client) put(key string, query url.Values, size int64) (etag string, err error) {
	resp, err := c.do(http.MethodPut, key, query, pattern, size)
	if err != nil {
		return "", err
	}
	return resp.Header.Get("ETag"), resp.Body.Close()
}

// get reads an object and checks its content.
func (c *client) get(key string, size int64) error {
	resp, err := c.do(http.MethodGet, key, nil, nil, 0)
	if err != nil {
		return err
	}
	return errors.Join(verify(resp.Body, size, c.buf), resp.Body.Close())
}

// verify checks that r has exactly size bytes of the pattern. The length of buf must divide the
// pattern's length.
func verify(r io.Reader, size int64, buf []byte) error {
	for off := int64(0); off < size; off += int64(len(buf)) {
		n, err := io.ReadFull(r, buf[:min(size-off, int64(len(buf)))])
		if err != nil {
			return fmt.Errorf("reading at offset %d: %w", off, err)
		}
		if !bytes.HasPrefix(pattern[off%int64(len(pattern)):], buf[:n]) {
			return fmt.Errorf("wrong data at offset %d", off)
		}
	}
	if n, _ := r.Read(buf); n > 0 {
		return fmt.Errorf("more than %d bytes", size)
	}
	return nil
}

func (c *client) remove(key string) error {
	resp, err := c.do(http.MethodDelete, key, nil, nil, 0)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// call sends a request and decodes the XML of its response.
func (c *client) call(method, key string, query url.Values, body []byte, result any) error {
	resp, err := c.do(method, key, query, body, int64(len(body)))
	if err != nil {
		return err
	}
	return errors.Join(xml.NewDecoder(resp.Body).Decode(result), resp.Body.Close())
}

// page lists pageKeys keys after a key. It only counts them, because decoding takes longer than listing.
func (c *client) page(query url.Values) error {
	resp, err := c.do(http.MethodGet, "", query, nil, 0)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text := bytes.NewBuffer(c.buf[:0])
	if _, err := text.ReadFrom(resp.Body); err != nil {
		return err
	}
	if n := bytes.Count(text.Bytes(), []byte("<Key>")); n != pageKeys {
		return fmt.Errorf("the page for %s has %d keys, want %d", query.Encode(), n, pageKeys)
	}
	return nil
}

// partsAtOnce is the number of parts that a multipart upload sends concurrently.
const partsAtOnce = 4

// upload stores an object in equal parts, and returns the duration of CompleteMultipartUpload.
func (e endpoint) upload(ctx context.Context, key string, size int64) (took time.Duration, err error) {
	partSize := int64(len(pattern))
	var begun struct {
		ID string `xml:"UploadId"`
	}
	if err := e.with(ctx, func(c *client) error {
		return c.call(http.MethodPost, key, url.Values{"uploads": {""}}, nil, &begun)
	}); err != nil {
		return 0, err
	}
	etags := make([]string, (size+partSize-1)/partSize)
	if err := e.each(ctx, len(etags), partsAtOnce, func(c *client, i int) (err error) {
		etags[i], err = c.put(key, url.Values{"uploadId": {begun.ID}, "partNumber": {fmt.Sprint(i + 1)}}, min(partSize, size-int64(i)*partSize))
		return err
	}); err != nil {
		return 0, err
	}
	body := []byte("<CompleteMultipartUpload>")
	for i, etag := range etags {
		body = fmt.Appendf(body, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
	}
	body = append(body, "</CompleteMultipartUpload>"...)
	err = e.with(ctx, func(c *client) error {
		var result struct {
			XMLName xml.Name `xml:"CompleteMultipartUploadResult"` // An error can come with the status 200.
		}
		began := time.Now()
		err := c.call(http.MethodPost, key, url.Values{"uploadId": {begun.ID}}, body, &result)
		took = time.Since(began)
		return err
	})
	return took, err
}
