package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/test/harness"
)

const mib = 1 << 20

// cluster is a real cluster of one node. The servers under test run in this process.
type cluster struct {
	ctx    context.Context
	conf   client.Config
	admin  *admin.Conn
	secret []byte
	files  *client.Client
	volume *client.Volume
	names  int
}

// gateway is a server with its own session.
type gateway struct {
	server *Server
	store  *bucket.Store
	meter  *meter.Node
	addr   string
}

// world is a new bucket, a gateway, and a client with the key that owns the bucket.
type world struct {
	*cluster
	*gateway
	s3test.Bucket
	t *testing.T
}

func TestOnACluster(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up("--nodes", "1", "--replicas", "1")
	conf, err := client.LoadConfig(f.ClientFile())
	f.Check(err)
	conf.Name, conf.Cred = "s3 test", &ashlar.Cred{} // the event log recognizes a gateway by its name
	c := &cluster{ctx: f.Ctx, conf: conf, admin: plumbing.Conn(conf)}
	defer c.admin.Close()
	c.secret, err = c.admin.Secret(f.Ctx)
	f.Check(err)
	files, err := client.DialConfig(f.Ctx, conf)
	f.Check(err)
	defer files.Close(f.Ctx)
	c.files = files
	c.volume, err = files.Volume(f.Ctx, "main")
	f.Check(err)

	for _, test := range []struct {
		name string
		run  func(*world)
	}{
		{"an object keeps its data and headers, and is a file", (*world).roundTrip},
		{"a body that fails a check stores nothing", (*world).badBodies},
		{"reads obey ranges and conditions", (*world).conditionalReads},
		{"one of many racing conditional writes wins", (*world).conditionalWrites},
		{"listings page through any keys", (*world).listings},
		{"a batch deletion reports each key", (*world).batchDeletion},
		{"a copy takes or replaces the metadata", (*world).copies},
		{"parts become an object with checksums", (*world).multipart},
		{"versions and delete markers", (*world).versions},
		{"a change of a file keeps the version of its object", (*world).changedVersions},
		{"a file's version ID changes with its content", (*world).versionsOfFiles},
		{"a locked version cannot be deleted", (*world).locks},
		{"a bucket's configuration shows at every gateway", (*world).configuration},
		{"unsupported requests change nothing", (*world).unsupported},
		{"SSE-S3 works only while encryption at rest is required", (*world).encryption},
		{"a key has only its rights", (*world).keyRights},
		{"a user's quota limits the uploads of a key", (*world).userQuota},
		{"a policy allows and denies", (*world).policies},
		{"a new key does not get the policy rights of its name", (*world).reusedKeyNames},
		{"a name in an older policy only denies", (*world).namesWithoutKeys},
		{"a public policy gives a key the rights of an anonymous client", (*world).publicPolicies},
		{"no indirect path gives a user more than the live file", (*world).indirectPaths},
		{"an upload keeps the permissions of the file that it replaces", (*world).replacedPermissions},
		{"the target of a full stream is private until it is complete", (*world).privateRoots},
		{"a stream without new restrictions or moves closes no file", (*world).unrestrictedTransfer},
		{"a restore opens no bucket and no unmapped object", (*world).restrictedSinceTheSnapshot},
		{"a new bucket is private to the file protocols", (*world).privateBuckets},
		{"a data-only key cannot configure its bucket", (*world).dataOnly},
		{"a lock cannot exceed the maximum retention", (*world).maxRetention},
		{"public read allows only current objects", (*world).publicRead},
		{"the ACL public-read publishes one object if the administrator allows it", (*world).objectACLs},
		{"an ACL overrides neither a Deny nor file permissions", (*world).aclLimits},
		{"a file user cannot publish other content with an ACL", (*world).aclsOfFiles},
		{"an ACL stays with its version", (*world).aclsOfVersions},
		{"the ACL of a bucket publishes only its listing", (*world).bucketACLs},
		{"a public bucket accepts public-read without storing it", (*world).redundantACLs},
		{"each setting of the public access block has its effect", (*world).publicAccessBlock},
		{"only the owner's policy lends the owner's user to anonymous uploads", (*world).anonymousUploads},
		{"only a trusted proxy names the client", (*world).proxies},
		{"a bucket keeps its location, and can be created again in us-east-1", (*world).locations},
		{"a presigned URL carries content headers", (*world).presignedHeaders},
		{"a health check needs no key", (*world).healthChecks},
		{"a form uploads an object", (*world).forms},
		{"a revoked key cannot finish an upload", (*world).revocation},
		{"a client that has hung up changes nothing", (*world).hangUp},
		{"an empty body gets 100 Continue", (*world).emptyContinue},
		{"a download is reset if its file changes", (*world).changedDownload},
		{"connections end with their session", (*world).sessionEnd},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := &world{cluster: c, t: t}
			w.gateway = w.startGateway()
			w.Bucket = w.newKey(admin.S3Key{CreateIn: "main:/"}).Bucket(w.newName())
			w.must(w.Create(w.ctx))
			test.run(w)
		})
	}
}

func (w *world) startGateway() *gateway {
	store, err := plumbing.DialBuckets(w.ctx, w.conf, nil)
	w.must(err)
	ln, err := new(net.ListenConfig).Listen(w.ctx, "tcp", "127.0.0.1:0")
	w.must(err)
	g := &gateway{store: store, meter: new(meter.Node), addr: ln.Addr().String()}
	g.server = New(Config{Store: store, Secret: func() []byte { return w.secret }, Meter: g.meter})
	served := make(chan error)
	go func() { served <- g.server.Serve(w.ctx, ln) }()
	w.t.Cleanup(func() {
		g.server.Close()
		w.must(<-served)
		_ = store.Close(w.ctx) // a test may have closed it
	})
	return g
}

func (c *cluster) newName() string {
	c.names++
	return "name-" + strconv.Itoa(c.names)
}

// newKey creates a key, and returns a client of the world's gateway with it.
func (w *world) newKey(k admin.S3Key) *s3test.Client {
	k.Name, k.Configure = cmp.Or(k.Name, w.newName()), !k.DataOnly
	secret, err := w.admin.CreateS3Key(w.ctx, &k, "")
	w.must(err)
	return &s3test.Client{Endpoint: "http://" + w.addr, AccessKey: k.AccessKey, Secret: secret}
}

// as returns the same bucket for another client.
func (w *world) as(c *s3test.Client) *world {
	return &world{w.cluster, w.gateway, c.Bucket(w.Name), w.t}
}

func (w *world) anonymous() *world { return w.as(&s3test.Client{Endpoint: w.Client.Endpoint}) }

// elsewhere returns the same bucket and key at a new gateway.
func (w *world) elsewhere() *world {
	g, c := w.startGateway(), *w.Client
	c.Endpoint = "http://" + g.addr
	return &world{w.cluster, g, c.Bucket(w.Name), w.t}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// do sends a request for "KEY?QUERY", with the Content-MD5 of a body.
func (w *world) do(method, target, body string, header ...string) (*s3test.Response, error) {
	key, raw, _ := strings.Cut(target, "?")
	query, err := url.ParseQuery(raw)
	w.must(err)
	h := s3test.Header(header...)
	if body != "" && h.Get("Content-MD5") == "" {
		h.Set("Content-MD5", checksum.MD5.Sum([]byte(body)))
	}
	return w.Client.Do(w.ctx, s3test.Request{Method: method, Bucket: w.Name, Key: key, Query: query, Header: h, Body: []byte(body)})
}

// reply is a successful response with assertions.
type reply struct {
	*s3test.Response
	t *testing.T
}

func (w *world) ok(method, target, body string, header ...string) reply {
	w.t.Helper()
	r, err := w.do(method, target, body, header...)
	if err != nil {
		w.t.Fatalf("%s %s: %v", method, target, err)
	}
	return reply{r, w.t}
}

func (w *world) fails(code s3err.Code, method, target, body string, header ...string) reply {
	w.t.Helper()
	r, err := w.do(method, target, body, header...)
	if r == nil || !errors.Is(err, code) {
		w.t.Fatalf("%s %s %q: got %v, want %v", method, target, header, err, code)
	}
	return reply{r, w.t}
}

// has checks pairs of header names and values.
func (r reply) has(header ...string) reply {
	r.t.Helper()
	for i := 0; i < len(header); i += 2 {
		if got := r.Header.Get(header[i]); got != header[i+1] {
			r.t.Errorf("header %s is %q, want %q", header[i], got, header[i+1])
		}
	}
	return r
}

func (r reply) is(status int, body string) reply {
	r.t.Helper()
	if r.Status != status || string(r.Body) != body {
		r.t.Errorf("got status %d with %d bytes %.40q, want %d with %d bytes %.40q", r.Status, len(r.Body), r.Body, status, len(body), body)
	}
	return r
}

func (r reply) contains(texts ...string) reply {
	r.t.Helper()
	for _, text := range texts {
		if !bytes.Contains(r.Body, []byte(text)) {
			r.t.Errorf("%s is missing in %s", text, r.Body)
		}
	}
	return r
}

// holds checks the content of an object.
func (w *world) holds(key, data string) {
	w.t.Helper()
	w.ok(get, key, "").is(http.StatusOK, data)
}

func content(seed byte, n int) string {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(p) // it never fails
	return string(p)
}
