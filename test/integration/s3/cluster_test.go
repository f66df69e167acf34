//go:build integration

package s3

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

// cluster is three local gateways, for the tests that need no floating address and no real client.
type cluster struct {
	*harness.Fixture
	gateways []*s3test.Client // with a key for all buckets
	demo     s3test.Bucket    // the directory main:/buckets/demo, at the first gateway
}

func startCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	c := &cluster{Fixture: harness.StartFixture(t, append(flags, "--s3")...)}
	status := c.DevStatus()
	for _, n := range status.Nodes {
		c.gateways = append(c.gateways, &s3test.Client{Endpoint: n.S3, AccessKey: status.S3.AccessKey, Secret: status.S3.SecretKey, Unsigned: true})
	}
	c.demo = c.gateways[0].Bucket(status.S3.Bucket)
	return c
}

// must returns the response to a request that must succeed.
func (c *cluster) must(r *s3test.Response, err error) *s3test.Response {
	c.T.Helper()
	c.Check(err)
	return r
}

// code returns the S3 error code of a response, "" for a success, or the text of any other error.
func code(_ *s3test.Response, err error) string {
	if e, ok := errors.AsType[*s3err.Error](err); ok {
		return e.Code.Name
	} else if err != nil {
		return err.Error()
	}
	return ""
}
