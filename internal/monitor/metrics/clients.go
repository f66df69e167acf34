package metrics

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

var (
	ofClients catalogue

	clientRequests = ofClients.counter("ashlar_client_requests_total", "Number of requests that the client sent to this node.", "protocol", "client", "uses")
	clientErrors   = ofClients.counter("ashlar_client_errors_total", "Number of the client's failed requests. For S3, only server errors count.", "protocol", "client", "uses")
	clientTime     = ofClients.counter("ashlar_client_request_seconds_total", "Total time spent on the client's requests.", "protocol", "client", "uses")
	clientBytes    = ofClients.counter("ashlar_client_bytes_total", "Amount of data that the client read and wrote.", "protocol", "client", "uses", "operation")
)

// clients shows all that the meter tells apart. Were the less busy ones added up, that sum would
// fall whenever one of them became busy, and Prometheus would take it for a restart.
func (c *Config) clients(_ context.Context, s *scrape) error {
	for who, counts := range c.Meter.Clients() {
		all, labels := counts.Sum(), []string{who.Protocol, who.Called(), who.Uses}
		s.count(clientRequests, all.Requests, labels...)
		s.count(clientErrors, all.Errors, labels...)
		s.add(clientTime, all.Seconds, labels...)
		for _, op := range []meter.Op{meter.Read, meter.Write} {
			s.count(clientBytes, counts[op].Bytes, append(labels, op.String())...)
		}
	}
	return nil
}
