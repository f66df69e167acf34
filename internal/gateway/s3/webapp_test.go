package s3

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

func (w *world) locations() {
	in := func(region string) string {
		return "<CreateBucketConfiguration><LocationConstraint>" + region + "</LocationConstraint></CreateBucketConfiguration>"
	}
	w.ok(put, "k", "data", "X-Amz-Storage-Class", reducedRedundancy)
	w.ok(put, "", "").is(http.StatusOK, "")
	w.holds("k", "data")
	w.fails(s3err.BucketAlreadyOwnedByYou, put, "", in("eu-west-1"))
	w.fails(s3err.BucketAlreadyOwnedByYou, put, "", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")

	eu := &world{w.cluster, w.gateway, w.Client.Bucket(w.newName()), w.t}
	eu.fails(s3err.InvalidLocationConstraint, put, "", in("a/b"))
	eu.ok(put, "", in("eu-west-1"))
	eu.ok(get, "?location", "").contains(">eu-west-1<")
	eu.ok(head, "", "").has("X-Amz-Bucket-Region", "eu-west-1")
	eu.fails(s3err.BucketAlreadyOwnedByYou, put, "", "")
}

func (w *world) presignedHeaders() {
	query := url.Values{"Content-Type": {"image/png"}, "Cache-Control": {"no-store"}}
	target := w.Client.Presign(s3test.Request{Method: put, Bucket: w.Name, Key: "k", Query: query}, time.Minute)
	req, err := http.NewRequestWithContext(w.ctx, put, target, strings.NewReader("data"))
	w.must(err)
	req.Header.Set("Content-Type", "text/html")
	resp, err := http.DefaultClient.Do(req)
	w.must(err)
	w.must(resp.Body.Close())
	w.ok(get, "k", "").is(http.StatusOK, "data").has("Content-Type", "image/png", "Cache-Control", "no-store")
}

func (w *world) healthChecks() {
	probe := func(c *s3test.Client, path string, want int) {
		w.t.Helper()
		name, key, _ := strings.Cut(path[1:], "/")
		if r, err := c.Do(w.ctx, s3test.Request{Method: get, Bucket: name, Key: key}); r == nil || r.Status != want {
			w.t.Errorf("%s: got %+v, %v, want %d", path, r, err, want)
		}
	}
	for path := range healthChecks {
		probe(w.anonymous().Client, path, http.StatusOK)
		probe(w.Client, path, http.StatusNotFound)
	}
	w.must(w.store.Close(w.ctx))
	balancer := &s3test.Client{Endpoint: w.Client.Endpoint, HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	probe(balancer, "/healthz", http.StatusServiceUnavailable)
	probe(balancer, "/minio/health/live", http.StatusOK)
}
