package s3work

import (
	"bufio"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

const (
	attemptsMax    = 3
	connectTimeout = time.Second
	// A worker gives up a request after patienceMin, doubled up to patienceSteps times.
	patienceMin   = 500 * time.Millisecond
	patienceSteps = 4
	// switchOneIn is how rarely a worker changes to another gateway without a failure.
	switchOneIn = 20
)

type request struct {
	method, bucket, key string
	query               url.Values
	header              []string // names and values
	body                []byte
}

// String describes the request for an error message.
func (q request) String() string {
	return fmt.Sprintf("%s %s/%s?%s %q", q.method, q.bucket, q.key, q.query.Encode(), q.header)
}

type response struct {
	status int
	header http.Header
	length int // the declared length of the body
	body   []byte
}

// etag returns the ETag in the headers, or in the result of a copy or a completion.
func (r *response) etag() string {
	result := struct{ ETag string }{r.header.Get("ETag")}
	_ = xml.Unmarshal(r.body, &result) // a PUT has no body
	return result.ETag
}

// link is a worker's only connection. Unlike http.Transport it never repeats a request, so the test
// knows which connection carried each operation.
type link struct {
	conn net.Conn
	in   *bufio.Reader
}

// connect opens a connection if there is none. It tries one gateway.
func (w *Worker) connect() error {
	if w.link.conn != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	w.gateway = (w.gateway + 1 + w.Rand.IntN(len(w.Gateways)-1)) % len(w.Gateways)
	conn, err := w.Dial(ctx, w.Gateways[w.gateway])
	if err == nil {
		w.link = link{conn, bufio.NewReader(conn)}
	}
	return err
}

// Disconnect closes the worker's connection. The next request goes to another gateway.
func (w *Worker) Disconnect() {
	if w.link.conn != nil {
		_ = w.link.conn.Close() // it may be broken
		w.link = link{}
	}
}

// retry sends a request to one gateway after another until it is answered.
func (w *Worker) retry(q request, answers ...int) (r *response, err error) {
	for range attemptsMax {
		if r, err = w.send(q, answers...); err == nil {
			break
		}
	}
	return r, err
}

// transientCodes are the errors below status 500 that a fault may cause.
var transientCodes = []string{"RequestTimeout", "ConditionalRequestConflict", "OperationAborted"}

// send sends a request once. It returns an error unless the status is one of the answers, and
// fails the test if no fault explains that. If a body is cut short, it returns both results.
func (w *Worker) send(q request, answers ...int) (*response, error) {
	r, err := w.exchange(q)
	w.exempt(RequestFailed, err != nil)
	if err != nil || r.status >= http.StatusInternalServerError || w.Rand.IntN(switchOneIn) == 0 {
		w.Disconnect()
	}
	if r == nil || err != nil && (q.method != http.MethodGet || r.status >= http.StatusMultipleChoices) {
		return nil, fmt.Errorf("%v: %w", q, err)
	}
	var failure struct {
		XMLName xml.Name `xml:"Error"`
		Code    string
	}
	if q.method != http.MethodGet || r.status >= http.StatusMultipleChoices {
		_ = xml.Unmarshal(r.body, &failure) // most responses are no errors
	}
	switch {
	case w.exempt(RequestFailed, r.status >= http.StatusInternalServerError && r.status != http.StatusNotImplemented):
	case w.exempt(RequestFailed, r.status == http.StatusOK && failure.Code != ""): // a slow copy or completion sends its status early
	case w.exempt(RequestFailed, slices.Contains(transientCodes, failure.Code)):
	case w.exempt(ClockSkew, failure.Code == "RequestTimeTooSkewed"):
	case w.exempt(ClockSkew, q.method == http.MethodHead && r.status == http.StatusForbidden): // a skewed clock, without a body that says so
	case slices.Contains(answers, r.status) && failure.Code != "NoSuchBucket":
		return r, err
	default:
		w.wrong("%v: unexpected status %d: %s", q, r.status, r.body)
	}
	return nil, fmt.Errorf("%v: status %d: %s", q, r.status, r.body)
}

// exchange signs and sends a request, and reads the response.
func (w *Worker) exchange(q request) (*response, error) {
	if err := w.connect(); err != nil {
		return nil, err
	}
	if err := w.link.conn.SetDeadline(time.Now().Add(patienceMin << w.Rand.IntN(patienceSteps+1))); err != nil {
		return nil, err
	}
	req, err := w.sign(q)
	if err == nil {
		err = req.Write(w.link.conn)
	}
	if err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(w.link.in, req)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); resp.Close {
		w.Disconnect()
	}
	return &response{resp.StatusCode, resp.Header, int(resp.ContentLength), body}, err
}

func (w *Worker) sign(q request) (*http.Request, error) {
	header := s3test.Header(q.header...)
	if q.body != nil {
		header.Set("Content-Md5", checksum.MD5.Sum(q.body))
	}
	c := s3test.Client{Endpoint: "http://" + w.Gateways[w.gateway], AccessKey: w.AccessKey, Secret: w.Secret, Unsigned: true}
	return c.NewRequest(context.Background(), s3test.Request{Method: q.method, Bucket: q.bucket, Key: q.key, Query: q.query, Header: header, Body: q.body})
}
