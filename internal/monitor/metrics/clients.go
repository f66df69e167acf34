package metrics

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

var (
	ofClients catalogue

	clientRequests = ofClients.counter("ashlar_client_requests_total", "Requests of a client at this node.", "protocol", "client", "uses")
	clientErrors   = ofClients.counter("ashlar_client_errors_total", "Those of them that were answered with an error.", "protocol", "client", "uses")
	clientTime     = ofClients.counter("ashlar_client_request_seconds_total", "How long all of them took together.", "protocol", "client", "uses")
	clientBytes    = ofClients.counter("ashlar_client_bytes_total", "Data that they read and wrote.", "protocol", "client", "uses", "operation")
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
