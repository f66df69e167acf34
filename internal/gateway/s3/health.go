package s3

import (
	"context"
	"net/http"
	"time"
)

// healthTimeout bounds a health check's wait for the masters.
const healthTimeout = 2 * time.Second

var (
	readiness = &operation{name: "HealthCheck", handle: (*request).checkReady}
	liveness  = &operation{name: "HealthCheck", handle: (*request).sendHealthy}

	// healthChecks includes the paths of MinIO, so that a load balancer can keep its settings.
	healthChecks = map[string]*operation{
		"/healthz": readiness, "/minio/health/ready": readiness, "/minio/health/cluster": readiness, "/minio/health/live": liveness,
	}
)

// healthCheck returns the operation of a load balancer's probe, or nil. A signed request is never a probe,
// so keys can use buckets named healthz and minio.
func (r *request) healthCheck() *operation {
	if in := r.in; (in.Method == get || in.Method == head) && r.hostBucket == "" && in.URL.RawQuery == "" && in.Header["Authorization"] == nil {
		return healthChecks[in.URL.Path]
	}
	return nil
}

func (r *request) checkReady() error {
	ctx, cancel := context.WithTimeout(r.ctx, healthTimeout)
	defer cancel()
	if r.conn.session == nil || r.server.Check(ctx) != nil {
		return r.send(http.StatusServiceUnavailable, "text/plain", []byte("the gateway cannot reach the masters\n"))
	}
	return r.sendHealthy()
}

func (r *request) sendHealthy() error { return r.send(http.StatusOK, "text/plain", []byte("ok\n")) }
