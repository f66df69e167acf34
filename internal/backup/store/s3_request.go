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
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// attemptsMax limits the attempts at one request. The pauses between them add up to about 16 s.
	attemptsMax = 7
	// stallTimeout ends an attempt that transfers nothing. A slow transfer has no time limit.
	stallTimeout = 2 * time.Minute
	// responseMax is the largest response. It is far above the size of any object of a backup.
	responseMax = 1 << 30
)

var errStalled = fmt.Errorf("the server has not transferred any data for %v", stallTimeout)

// bucket is a store on an S3 server.
type bucket struct {
	config Config
	base   url.URL // of the bucket
	prefix string  // empty, or with a slash at its end
	secret *sigv4.Secret
	http   *http.Client
	clock  clock.Clock
	pacer  pacer
	// unconditional is set when the server has refused If-None-Match as unsupported.
	unconditional atomic.Bool
}

// newBucket takes a configuration that Clean has returned.
func newBucket(c Config, secret string, clk clock.Clock) (*bucket, error) {
	if secret = strings.TrimSpace(secret); secret == "" {
		return nil, cmderr.Usagef("the secret key for %s is empty", c.Location)
	}
	base, err := url.Parse(c.Endpoint)
	if err != nil {
		return nil, err
	}
	name, prefix, _ := strings.Cut(c.Location[len(s3Scheme):]+"/", "/")
	if c.VirtualHosted {
		base.Host = name + "." + base.Host
	} else {
		base.Path = "/" + name
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12},
		DisableCompression: true, MaxIdleConnsPerHost: 8, IdleConnTimeout: 30 * time.Second,
	}
	if c.Authorities != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(c.Authorities)) {
			return nil, cmderr.Usagef("--ca-file contains no certificate in PEM format")
		}
	}
	// A redirect would send the request to a server that the user has not chosen.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &bucket{
		config: c, base: *base, prefix: prefix, secret: sigv4.NewSecret(secret), clock: clk, pacer: newPacer(c.Bandwidth, clk),
		http: &http.Client{Transport: transport, CheckRedirect: noRedirect},
	}, nil
}

func (b *bucket) String() string { return b.config.Location }

type request struct {
	method, key string
	query       url.Values
	header      http.Header
	body        []byte
}

type response struct {
	status int
	body   []byte
}

// do sends a request, and repeats it after a temporary failure.
func (b *bucket) do(ctx context.Context, r request) (response, error) {
	digest := sha256.Sum256(r.body)
	pause := backoff.Backoff{Min: 250 * time.Millisecond, Max: 8 * time.Second}
	for attempt := 1; ; attempt++ {
		resp, err := b.attempt(ctx, r, digest)
		switch {
		case err == nil:
			return resp, nil
		case ctx.Err() != nil:
			return resp, ctx.Err()
		case !temporary(err):
			return resp, err
		case attempt == attemptsMax:
			return resp, fmt.Errorf("%w (after %d attempts)", err, attempt)
		case !pause.Wait(ctx, b.clock):
			return resp, ctx.Err()
		}
	}
}

func (b *bucket) attempt(ctx context.Context, r request, digest [sha256.Size]byte) (response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer watchdog.Stop()
	watched := func(r io.Reader) io.Reader {
		return b.pacer.reader(ctx, readerFunc(func(p []byte) (int, error) {
			watchdog.Reset(stallTimeout)
			return r.Read(p)
		}))
	}

	u := b.base
	if r.key != "" || u.Path == "" {
		u.Path += "/" + r.key
	}
	u.RawQuery = r.query.Encode()
	req, err := http.NewRequestWithContext(ctx, r.method, u.String(), nil)
	if err != nil {
		return response{}, err
	}
	if len(r.body) > 0 {
		req.Body, req.ContentLength = io.NopCloser(watched(bytes.NewReader(r.body))), int64(len(r.body))
	}
	maps.Copy(req.Header, r.header)
	sigv4.Sign(req, b.config.AccessKey, b.secret, cmp.Or(b.config.Region, "us-east-1"), digest, time.Now())
	req.Header.Set("User-Agent", "ashlar")
	resp, err := b.http.Do(req)
	if err != nil {
		return response{}, b.connectionError(cmp.Or(context.Cause(ctx), err))
	}
	defer resp.Body.Close()
	var body bytes.Buffer
	body.Grow(int(min(max(resp.ContentLength, 0), 128<<20)) + bytes.MinRead)
	if _, err := body.ReadFrom(io.LimitReader(watched(resp.Body), responseMax)); err != nil {
		return response{}, b.connectionError(cmp.Or(context.Cause(ctx), err))
	}
	if body.Len() == responseMax {
		return response{}, errors.New("the response is larger than 1 GiB")
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return response{}, parseError(resp.StatusCode, resp.Header, body.Bytes())
	}
	return response{resp.StatusCode, body.Bytes()}, nil
}
