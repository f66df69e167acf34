package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// dialTimeout ends an attempt to connect to an address that drops packets.
	dialTimeout = 10 * time.Second
	// connectionsIdle is the number of connections that stay open for concurrent requests.
	connectionsIdle = 40
	// stallTimeout ends an attempt that transfers nothing. A slow transfer has no time limit.
	stallTimeout = 2 * time.Minute
	// responseMax is the largest response. It is far above the size of any object of a backup.
	responseMax = 1 << 30
	// redirectsMax limits the changes of the region in one request.
	redirectsMax = 3
)

var errTooLarge = errors.New("the response is larger than 1 GiB")

// stallError ends an attempt that has transferred nothing for this long.
type stallError time.Duration

func (e stallError) Error() string {
	return fmt.Sprintf("the server has not responded for %v", time.Duration(e))
}

// bucket is a store on an S3 server.
type bucket struct {
	config Config
	base   url.URL // of the endpoint
	name   string
	prefix string // empty, or with a slash at its end
	secret *sigv4.Secret
	token  string
	own    string // see Outside
	http   *http.Client
	pacer  pacer

	retrier
	route atomic.Pointer[route]
	// unconditional is set when the server has refused If-None-Match as unsupported.
	unconditional atomic.Bool
}

// newBucket takes a configuration that Clean has returned.
func newBucket(c Config, secret string, clk clock.Clock, options ...Option) (*bucket, error) {
	if secret = strings.TrimSpace(secret); secret == "" {
		return nil, cmderr.Usagef("the secret key for %s is empty", c.Location)
	}
	base, err := url.Parse(c.Endpoint)
	if err != nil {
		return nil, err
	}
	name, prefix, _ := strings.Cut(c.Location[len(s3Scheme):]+"/", "/")
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12},
		DisableCompression: true, MaxIdleConnsPerHost: connectionsIdle, IdleConnTimeout: 30 * time.Second,
		DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSHandshakeTimeout: dialTimeout,
	}
	if c.Authorities != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(c.Authorities)) {
			return nil, cmderr.Usagef("--ca-file contains no certificate in PEM format")
		}
	}
	// A redirect would send the request to a server that the user has not chosen. See [bucket.redirect].
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	o := applyOptions(options)
	if o.notify == nil {
		o.notify = func(string) {}
	}
	b := &bucket{
		config: c, base: *base, name: name, prefix: prefix, secret: sigv4.NewSecret(secret), token: o.token, own: o.own, pacer: newPacer(c.Bandwidth, clk),
		http: &http.Client{Transport: transport, CheckRedirect: noRedirect}, retrier: retrier{clock: clk, notices: notices{notify: o.notify}},
	}
	b.route.Store(&route{base.Host, cmp.Or(c.Region, "us-east-1")})
	return b, nil
}

func (b *bucket) String() string { return b.config.Location }

type request struct {
	method, key string
	query       url.Values
	header      http.Header
	body        []byte
	digest      *[sha256.Size]byte // of the body; nil if there is none
	// offset and length are the range of a GET that has a Range header, as in [Store.Read].
	offset, length int64
}

// do sends a request. It repeats the request in the bucket's region, and after a temporary failure.
func (b *bucket) do(ctx context.Context, r request) (body []byte, err error) {
	digest := sha256.Sum256(nil)
	if r.digest != nil {
		digest = *r.digest
	}
	redirects := 0
	err = b.retry(ctx, b, temporary, func() (err error) {
		for ; ; redirects++ {
			via := b.route.Load()
			if body, err = b.attempt(ctx, via, r, digest); err == nil {
				return nil
			}
			next := b.redirect(via, err)
			if next == nil || redirects == redirectsMax {
				return err
			}
			b.route.Store(next)
		}
	})
	return body, err
}

func (b *bucket) attempt(ctx context.Context, via *route, r request, digest [sha256.Size]byte) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := stallTimeout
	if limits, ok := ctx.Value(checkKey{}).(checkLimits); ok {
		stall = limits.stall
	}
	watchdog := time.AfterFunc(stall, func() { cancel(stallError(stall)) })
	defer watchdog.Stop()
	watched := func(r io.Reader) io.Reader {
		return b.pacer.reader(ctx, readerFunc(func(p []byte) (int, error) {
			watchdog.Reset(stall)
			return r.Read(p)
		}))
	}

	req, err := http.NewRequestWithContext(ctx, r.method, b.url(via, r), nil)
	if err != nil {
		return nil, err
	}
	if len(r.body) > 0 {
		req.Body, req.ContentLength = io.NopCloser(watched(bytes.NewReader(r.body))), int64(len(r.body))
	}
	maps.Copy(req.Header, r.header)
	if b.token != "" {
		req.Header.Set("X-Amz-Security-Token", b.token)
	}
	sigv4.Sign(req, b.config.AccessKey, b.secret, via.region, digest, time.Now())
	req.Header.Set("User-Agent", "ashlar")
	resp, err := b.http.Do(req)
	if err != nil {
		return nil, b.connectionError(cmp.Or(context.Cause(ctx), err))
	}
	defer resp.Body.Close()
	b.responded.Store(true)
	if b.own != "" && resp.Header.Get("X-Amz-Id-2") == b.own {
		return nil, fmt.Errorf("%s is an S3 gateway of this cluster, %w", b.config.Endpoint, ErrInsideCluster)
	}
	body, err := readBody(r, resp, watched(resp.Body))
	switch {
	case errors.Is(err, errTooLarge):
		return nil, err
	case err != nil:
		return nil, b.connectionError(cmp.Or(context.Cause(ctx), err))
	case resp.StatusCode >= http.StatusMultipleChoices, !r.readsObject() && isErrorDocument(body):
		return nil, parseError(resp.StatusCode, resp.Header, body)
	}
	return body, nil
}

func (r request) readsObject() bool { return r.method == http.MethodGet && r.key != "" }

// readBody reads a response. If the server has ignored the request's range, it keeps only that range in memory.
func readBody(r request, resp *http.Response, from io.Reader) ([]byte, error) {
	size, limit := resp.ContentLength, int64(responseMax)
	switch sent := resp.Header.Get("Content-Range"); {
	case r.header.Get("Range") == "":
	case resp.StatusCode == http.StatusOK:
		if _, err := io.Copy(io.Discard, io.LimitReader(from, r.offset)); err != nil {
			return nil, err
		}
		if size -= r.offset; r.length >= 0 {
			limit = min(limit, r.length)
		}
	case resp.StatusCode == http.StatusPartialContent && sent != "" && !strings.HasPrefix(sent, fmt.Sprintf("bytes %d-", r.offset)):
		return nil, fmt.Errorf("the server sent the range %.60q instead of %q", sent, r.header.Get("Range"))
	}
	var body bytes.Buffer
	body.Grow(int(min(max(size, 0), limit, 128<<20)) + bytes.MinRead)
	if _, err := body.ReadFrom(io.LimitReader(from, limit)); err != nil {
		return nil, err
	}
	if body.Len() == responseMax {
		return nil, errTooLarge
	}
	return body.Bytes(), nil
}
