package metrics

import (
	"context"
	"reflect"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	ofNode catalogue

	buildInfo       = ofNode.gauge("ashlar_build_info", "Always 1.", "node", "version")
	requestDuration = ofNode.histogram("ashlar_request_duration_seconds", "How long requests took, from when they were there whole until their answer was made.", "service", "operation")
	requestErrors   = ofNode.counter("ashlar_request_errors_total", "Requests answered with an error. That a file does not exist, or that another node is to be asked, is one too.", "service", "operation")
	requestBytes    = ofNode.counter("ashlar_request_bytes_total", "Data read and written.", "service", "operation")
	operations      = ofNode.counter("ashlar_master_operations_total", "Requests of the service metadata, by the name of their message.", "operation")
	commitDuration  = ofNode.histogram("ashlar_master_commit_duration_seconds", "How long the leader's log entries took to be stored by a majority and applied.")
	recallDuration  = ofNode.histogram("ashlar_lease_recall_duration_seconds", "How long operations waited for other clients to give leases back.")
	logEntries      = ofNode.gauge("ashlar_master_log_entries", "Entries in this master's log.")
	logBytes        = ofNode.gauge("ashlar_master_log_bytes", "Size of this master's log.")
	diskDuration    = ofNode.histogram("ashlar_disk_operation_duration_seconds", "How long system calls on a disk's files took. Small reads from memory, and what clients on the node read by themselves, are left out.", "path", "operation")
	diskBytes       = ofNode.counter("ashlar_disk_operation_bytes_total", "What those read and wrote, checksums included.", "path", "operation")
	diskErrors      = ofNode.counter("ashlar_disk_errors_total", "Those of them that the disk failed.", "path", "operation")
	repairCopied    = ofNode.counter("ashlar_repair_copied_bytes_total", "Data received for copies that are made anew, brought up to date or moved.")
	clockSkew       = ofNode.gauge("ashlar_clock_skew_seconds", "How far a chunkserver's clock is ahead of the masters'.")
	certificateEnd  = ofNode.gauge("ashlar_certificate_expiry_timestamp_seconds", "When the certificate ends that browsers and scrapers are shown.")
	deliveries      = ofNode.counter("ashlar_alert_deliveries_total", "Attempts of this node to bring a message to a receiver of alerts: delivered, failed.", "receiver", "result")
)

// State is what a node is, besides what it counts.
type State struct {
	Master, Chunkserver, Gateway bool
	LogEntries, LogBytes         uint64    // 0 if they are not known
	CertificateEnd               time.Time // likewise
	Deliveries                   map[alert.Try]uint64
}

func (c *Config) node(ctx context.Context, s *scrape) error {
	st, m := c.State(ctx), c.Meter
	s.add(buildInfo, 1, c.Name, c.Version)
	if !st.CertificateEnd.IsZero() {
		s.add(certificateEnd, float64(st.CertificateEnd.Unix()))
	}
	for try, n := range st.Deliveries {
		result := "failed"
		if try.Delivered {
			result = "delivered"
		}
		s.count(deliveries, n, try.Receiver, result)
	}
	if st.Master {
		s.service(m, meter.Metadata, meter.Read, meter.Write)
		s.master(m, st)
	}
	if st.Chunkserver {
		s.service(m, meter.Data, meter.Read, meter.Write, meter.Sync, meter.Other)
		s.service(m, meter.Replica, meter.Write, meter.Sync)
		s.chunkserver(m)
	}
	if st.Gateway {
		s.service(m, meter.ISCSI, meter.Read, meter.Write, meter.Sync, meter.Other)
		s.service(m, meter.NFS, meter.Read, meter.Write, meter.Sync, meter.Other)
	}
	return nil
}

func movesData(op meter.Op) bool { return op == meter.Read || op == meter.Write }

func (s *scrape) service(m *meter.Node, v meter.Service, ops ...meter.Op) {
	for _, op := range ops {
		c := s.durations(requestDuration, &m.Services[v][op], v.String(), op.String())
		s.count(requestErrors, c.Errors, v.String(), op.String())
		if v != meter.Metadata && movesData(op) {
			s.count(requestBytes, c.Bytes, v.String(), op.String())
		}
	}
}

func (s *scrape) master(m *meter.Node, st State) {
	for kind := range m.Operations {
		if n := m.Operations[kind].Load(); n > 0 {
			s.count(operations, n, reflect.TypeOf(wire.New(wire.Kind(kind))).Elem().Name())
		}
	}
	s.durations(commitDuration, &m.Commits)
	s.durations(recallDuration, &m.Recalls)
	if st.LogBytes > 0 {
		s.count(logEntries, st.LogEntries)
		s.count(logBytes, st.LogBytes)
	}
}

func (s *scrape) chunkserver(m *meter.Node) {
	for path, d := range m.Disks() {
		for _, op := range []meter.Op{meter.Read, meter.Write, meter.Sync} {
			c := s.durations(diskDuration, &d.Traffic[op], path, op.String())
			s.count(diskErrors, c.Errors, path, op.String())
			if movesData(op) {
				s.count(diskBytes, c.Bytes, path, op.String())
			}
		}
	}
	s.count(repairCopied, m.Repaired.Load())
	s.add(clockSkew, time.Duration(m.Skew.Load()).Seconds())
}
