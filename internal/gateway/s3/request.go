package s3

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// slowestRate is the rate, in bytes per second, below which a sync or a copy counts as stalled.
const slowestRate = 4 << 20

// request is the state of one request.
type request struct {
	server *Server
	conn   *conn
	in     *http.Request
	out    http.ResponseWriter
	id     string

	// ctx ends with the connection, or when the watchdog fires. The watchdog runs while the request
	// waits for the cluster, and starts again whenever there is progress.
	ctx      context.Context
	watchdog *time.Timer
	patience time.Duration

	origin     origin
	header     http.Header // of in, or the fields of a form
	query      url.Values
	body       clientBody
	hostBucket string // the bucket, if the host name has it
	bucketName string
	key        string
	version    wire.VersionID

	op        *operation
	snapshot  *snapshot
	signature *sigv4.Signature // nil for an anonymous request, as is caller
	caller    *accessKey
	config    *bucketConfig
	bucket    *bucket.Bucket // the caller's view, once the operation is authorized

	status  int  // of the reply
	started bool // the status 200 and the XML declaration are sent
	failed  bool // through a fault of the server or the cluster
	bytes   uint64
}

func (s *Server) serveHTTP(out http.ResponseWriter, in *http.Request) {
	began := meter.Now()
	ctx, cancel := context.WithCancel(in.Context())
	defer cancel()
	r := &request{
		server: s, conn: ctx.Value(connKey{}).(*conn), in: in, out: out, header: in.Header, status: http.StatusOK,
		id:  strings.ToUpper(strconv.FormatUint(s.requests.Add(1), 16)),
		ctx: ctx, watchdog: time.AfterFunc(clusterTimeout, cancel), patience: clusterTimeout,
	}
	defer r.watchdog.Stop()
	r.origin = directOrigin(r.conn.remote, in)
	r.body = clientBody{r: r, ended: in.ContentLength == 0}
	if in.ContentLength != 0 {
		r.conn.expectData(clientTimeout) // net/http reads a body that the handler leaves
	} else if strings.EqualFold(in.Header.Get("Expect"), "100-continue") {
		// net/http omits this for an empty body. boto3 then misreads the next reply on the connection.
		out.WriteHeader(http.StatusContinue)
	}
	r.set("Server", "Ashlar")
	r.set("x-amz-request-id", r.id)
	r.set("x-amz-id-2", s.hostID)
	if err := r.serve(); err != nil {
		r.sendError(err)
	}
	r.count(began)
}

func (r *request) serve() (err error) {
	if r.conn.session == nil {
		r.set("Connection", "close")
	}
	if err := checkHeaderSize(r.header); err != nil {
		return err
	}
	if err := r.parseTarget(); err != nil {
		return err
	}
	if r.op = r.healthCheck(); r.op != nil {
		return r.op.handle(r)
	}
	if r.conn.session == nil {
		return errUnavailable
	}
	if r.op, err = r.route(); err != nil {
		return err
	}
	if r.snapshot, err = r.server.catalog.recent(r.ctx); err != nil {
		return err
	}
	if r.origin, err = forwardedOrigin(r.origin, r.header, r.snapshot.proxies); err != nil {
		return err
	}
	if c := r.snapshot.buckets[r.bucketName]; c != nil && r.in.Method != http.MethodOptions {
		c.cors.Apply(r.in.Method, r.header, r.out.Header())
	}
	if err := r.prepare(); err != nil {
		return err
	}
	r.reportEncryption()
	err = r.op.handle(r)
	if r.config != nil && isMissing(err, wire.SubjectBucket) {
		return r.explainMissingBucket()
	}
	return err
}

// prepare authenticates and authorizes the request, as far as its operation leaves that to it.
func (r *request) prepare() (err error) {
	if r.op.traits&unsigned == 0 {
		if r.signature, err = sigv4.Parse(r.in, r.now()); err != nil {
			return err
		}
		if err := r.authenticate(); err != nil {
			return err
		}
	}
	if r.op.traits&fresh != 0 {
		if err := r.refresh(); err != nil {
			return err
		}
	}
	if r.op.traits&noBucket == 0 {
		if err := r.findOwnBucket(); err != nil {
			return err
		}
	}
	if err := r.checkHeaders(); err != nil {
		return err
	}
	if r.version, err = r.versionID(); err != nil {
		return err
	}
	if r.op.traits&authorizesItself != 0 {
		return nil
	}
	return r.authorize(r.permission())
}

// parseTarget finds the bucket, the key and the parameters. It does not clean the path, because
// "a//b" and "../a" are valid keys.
func (r *request) parseTarget() (err error) {
	path, ok := strings.CutPrefix(r.in.URL.Path, "/")
	if !ok && path != "" || !utf8.ValidString(path) {
		return errInvalidURI
	}
	if r.hostBucket = r.server.bucketOfHost(r.in.Host); r.hostBucket != "" {
		r.bucketName, r.key = r.hostBucket, path
	} else {
		r.bucketName, r.key, _ = strings.Cut(path, "/")
	}
	if r.bucketName == "" && r.key != "" {
		return errInvalidURI
	}
	if raw := r.in.URL.RawQuery; raw != "" {
		if r.query, err = url.ParseQuery(strings.ReplaceAll(raw, ";", "%3B")); err != nil {
			return errInvalidURI
		}
	}
	if r.key == "" {
		return nil
	}
	return checkKey(r.key)
}

func checkKey(key string) error {
	switch {
	case len(key) > wire.KeyMax:
		return s3err.KeyTooLongError.New("Your key is too long.").
			With("Size", strconv.Itoa(len(key))).With("MaxSizeAllowed", strconv.Itoa(wire.KeyMax))
	case key == "" || !utf8.ValidString(key):
		return invalidArgument("key", "", "The key must be a non-empty UTF-8 string.")
	}
	return nil
}

// bucketOfHost returns the bucket in a virtual-host name, or "". The longest domain decides.
func (s *Server) bucketOfHost(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	name, longest := "", 0
	try := func(domain string) {
		domain = strings.TrimSuffix(domain, ".")
		rest, ok := strings.CutSuffix(host, domain)
		if ok && len(domain) > longest && (rest == "" || rest[len(rest)-1] == '.') {
			name, longest = strings.TrimSuffix(rest, "."), len(domain)
		}
	}
	try("localhost")
	if s.conf.Domains != nil {
		for _, domain := range s.conf.Domains() {
			try(strings.ToLower(domain))
		}
	}
	return name
}

// refresh replaces the snapshot with one that has every change from before the call.
func (r *request) refresh() (err error) {
	var s *snapshot
	if r.caller == nil {
		s, err = r.server.catalog.refreshThrottled(r.ctx)
	} else {
		s, err = r.server.catalog.refresh(r.ctx)
	}
	if err == nil {
		r.snapshot = s
	}
	return err
}

// findOwnBucket sets the configuration of the bucket that the request addresses.
func (r *request) findOwnBucket() (err error) {
	r.config, err = r.findBucket(r.bucketName, r.header.Get("X-Amz-Expected-Bucket-Owner"))
	return err
}

// findBucket returns the configuration of a bucket. Unless owner is empty, the bucket must have that owner.
func (r *request) findBucket(name, owner string) (*bucketConfig, error) {
	if r.snapshot.buckets[name] == nil && r.op.traits&fresh == 0 {
		if err := r.refresh(); err != nil {
			return nil, err
		}
	}
	c := r.snapshot.buckets[name]
	if c == nil {
		return nil, noSuchBucket(name)
	}
	if owner != "" {
		if o := r.snapshot.ownerOf(c); owner != o.id && owner != o.name {
			return nil, errAccessDenied
		}
	}
	return c, nil
}

// explainMissingBucket returns the error for a bucket that the masters no longer have. If it was
// created again, the client must repeat the request, which was authorized for the old bucket.
func (r *request) explainMissingBucket() error {
	if err := r.refresh(); err != nil {
		return err
	}
	if r.snapshot.buckets[r.bucketName] != nil {
		return errUnavailable
	}
	return noSuchBucket(r.bucketName)
}

var errHungUp = errors.New("the client has closed the connection")

// mayCommit is the last check before a change. A client that has hung up may have repeated the
// request at another gateway and made further changes, which this one would overwrite.
func (r *request) mayCommit() error {
	if r.caller != nil { // the key may have been revoked during a long upload
		s, err := r.server.catalog.recent(r.ctx)
		if err != nil {
			return err
		}
		if s.keys[r.caller.AccessKey] == nil {
			return invalidAccessKey(r.caller.AccessKey)
		}
	}
	if socket.HungUp(r.conn.Conn) {
		return errHungUp
	}
	return r.ctx.Err()
}

// progress restarts the watchdog.
func (r *request) progress() { r.watchdog.Reset(r.patience) }

// allowFor extends the watchdog for a step that syncs or copies n bytes and reports no progress.
func (r *request) allowFor(n uint64) {
	r.patience = clusterTimeout + time.Duration(n/slowestRate)*time.Second
	r.progress()
}

func (r *request) now() time.Time { return time.Unix(0, r.server.conf.Clock.Wall()) }

// count adds the request to the node's meter.
func (r *request) count(began meter.Instant) {
	m := r.server.conf.Meter
	if m == nil {
		return
	}
	name := "Unknown"
	if r.op != nil {
		name = r.op.name
	}
	m.CountS3Reply(name, r.status)
	who, op := meter.Who{Protocol: meter.S3.String()}, meter.Other
	if r.caller != nil {
		who.Name = r.caller.Name
	} else {
		who.Addr = r.origin.addr
	}
	if r.config != nil {
		who.Uses = r.config.Name
		switch {
		case r.op.traits&readsData != 0:
			op = meter.Read
		case r.op.traits&writesData != 0:
			op = meter.Write
		}
	}
	m.Add(who, meter.Request{Service: meter.S3, Op: op, Bytes: int(r.bytes), Began: began, Failed: r.failed})
}
