package metrics

import (
	"context"
	"reflect"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	ofNode catalogue

	buildInfo        = ofNode.gauge("ashlar_build_info", "Always 1. The labels give the node's name and version.", "node", "version")
	requestDuration  = ofNode.histogram("ashlar_request_duration_seconds", "Time to process a request. For S3, it includes the transfer.", "service", "operation")
	requestErrors    = ofNode.counter("ashlar_request_errors_total", "Number of failed requests, including routine errors such as a missing file or a redirect. For S3, only server errors count.", "service", "operation")
	requestBytes     = ofNode.counter("ashlar_request_bytes_total", "Amount of data that requests read and wrote.", "service", "operation")
	operations       = ofNode.counter("ashlar_master_operations_total", "Number of metadata requests, by message type.", "operation")
	s3Requests       = ofNode.counter("ashlar_s3_requests_total", "Number of S3 requests, by operation of the S3 API and HTTP status of the reply.", "operation", "status")
	delegationsHeld  = ofNode.gauge("ashlar_nfs_delegations", "Number of read delegations that this gateway's NFS clients hold.")
	delegationEvents = ofNode.counter("ashlar_nfs_delegation_events_total", "Number of NFS read delegations, by event: granted, recalled, or revoked because the client did not return it.", "event")
	commitDuration   = ofNode.histogram("ashlar_master_commit_duration_seconds", "Time until a majority of the masters has stored a Raft log entry and the leader has applied it.")
	recallDuration   = ofNode.histogram("ashlar_lease_recall_duration_seconds", "Time that operations waited for other clients to return their cache leases.")
	logEntries       = ofNode.gauge("ashlar_master_log_entries", "Number of entries in this master's Raft log.")
	logBytes         = ofNode.gauge("ashlar_master_log_bytes", "Size of this master's Raft log.")
	storeBytes       = ofNode.gauge("ashlar_master_store_bytes", "Size of this master's metadata store on disk.")
	cacheBytes       = ofNode.gauge("ashlar_master_cache_limit_bytes", "Size limit of this master's metadata cache.")
	cacheReads       = ofNode.counter("ashlar_master_cache_reads_total", "Number of reads of metadata blocks, by result: hit, or miss if the block was not in the metadata cache.", "result")
	diskDuration     = ofNode.histogram("ashlar_disk_operation_duration_seconds", "Latency of system calls on the disk's files. Excludes small reads from memory and direct reads by clients on this node.", "path", "operation")
	diskBytes        = ofNode.counter("ashlar_disk_operation_bytes_total", "Bytes that this node's system calls read and wrote on the disk, including checksums.", "path", "operation")
	diskErrors       = ofNode.counter("ashlar_disk_errors_total", "Number of reads, writes and syncs of the disk's files that failed with a disk error.", "path", "operation")
	repairCopied     = ofNode.counter("ashlar_repair_copied_bytes_total", "Amount of data that this node received to recreate, resynchronize or move replicas.")
	clockSkew        = ofNode.gauge("ashlar_clock_skew_seconds", "How far this chunkserver's clock is ahead of the masters' clock. Negative if it is behind.")
	certificateEnd   = ofNode.gauge("ashlar_certificate_expiry_timestamp_seconds", "Expiry time of the TLS certificate of the console and the metrics endpoint.")
	deliveries       = ofNode.counter("ashlar_alert_deliveries_total", "Number of this node's attempts to deliver an alert, by result: delivered, failed.", "receiver", "result")
)

// State has the properties of a node other than its counters.
type State struct {
	Master, Chunkserver, Gateway bool
	LogEntries, LogBytes         uint64 // 0 if they are not known
	StoreBytes, CacheBytes       uint64 // of the metadata store; 0 if it is not open
	CacheHits, CacheMisses       uint64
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
		s.add(delegationsHeld, float64(m.Delegations.Held()))
		s.count(delegationEvents, m.Delegations.Granted.Load(), "granted")
		s.count(delegationEvents, m.Delegations.Recalled.Load(), "recalled")
		s.count(delegationEvents, m.Delegations.Revoked.Load(), "revoked")
		s.service(m, meter.S3, meter.Read, meter.Write, meter.Other)
		for reply, n := range m.S3Replies() {
			s.count(s3Requests, n, reply.Operation, strconv.Itoa(reply.Status))
		}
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
	if st.CacheBytes > 0 {
		s.count(storeBytes, st.StoreBytes)
		s.count(cacheBytes, st.CacheBytes)
		s.count(cacheReads, st.CacheHits, "hit")
		s.count(cacheReads, st.CacheMisses, "miss")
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
