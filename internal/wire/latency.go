package wire

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// These messages let the leader find slow disks and links. They exist since 0.7.0. See
// docs/internals/protocol/cluster.md, "Latency reports".

// PingTargetsMax is the most nodes that one chunkserver pings.
const PingTargetsMax = 6

// DiskLatency describes the last seconds of a disk.
type DiskLatency struct {
	Disk       ashlar.DiskID
	Rotational bool
	Sync       time.Duration // of a small synced write
	Read       time.Duration // of reads, 0 if there were few
	Load       uint64        // bytes per second, with 64 KiB added for each request
}

// RoundTrip is the recent duration of a Ping to a node.
type RoundTrip struct {
	Node string `wire:"ashlar.NameMax"`
	Time time.Duration
}

// ReportLatency is a chunkserver's periodic report on its disks and links; not logged.
// Answer: PingTargets.
//
//wire:message 150
type ReportLatency struct {
	Session ashlar.SessionID
	Disks   []DiskLatency `wire:"DisksMax"`
	Links   []RoundTrip   `wire:"PingTargetsMax"`
}

// PingTarget is a node to ping.
type PingTarget struct {
	Node string `wire:"ashlar.NameMax"`
	Addr string `wire:"textMax"`
}

// PingTargets lists the nodes that a chunkserver pings until its next report.
//
//wire:message 151
type PingTargets struct {
	Targets []PingTarget `wire:"PingTargetsMax"`
}

// Ping measures a round trip. Answer: Empty from a chunkserver, and the error Unsupported
// from any other node or an earlier release. Both complete the round trip.
//
//wire:message 152
type Ping struct{}
