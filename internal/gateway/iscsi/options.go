package iscsi

import (
	"log/slog"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

// Options are the settings and limits of a Server; zero values mean the
// defaults.
type Options struct {
	Log   *slog.Logger
	Meter *meter.Node // nil: nothing is counted
	// Valid tells whether this process may still serve. Once it says no, nothing
	// that arrives is acted upon, and every connection is closed. It is asked
	// whenever something arrived. nil: always.
	Valid func() bool

	// MaxConnections and ErrorRecoveryLevel are the most that is agreed to
	// (RFC 7143 §13.2, §13.20).
	MaxConnections     uint32
	ErrorRecoveryLevel uint32

	// Handles is a number that makes the handles of iSCSI sessions (TSIH) differ from
	// those of servers that have others, up to 16.
	Handles uint16

	SessionsMax  int           // iSCSI sessions at once
	LoginsMax    int           // connections that are logging in, or discovering, at once
	LoginTimeout time.Duration // from accepting a connection to its full feature phase
	Window       uint32        // commands of an iSCSI session at once
	MemoryMax    int64         // bytes of data of all commands; an iSCSI session may have a quarter
	PingEvery    time.Duration // how long a connection may be idle before it gets a keep-alive ping
	SilentMax    time.Duration // how long a connection may be silent
}

// SessionsDefault is Options.SessionsMax if that is 0.
const SessionsDefault = 1024

// The other defaults, and the limits.
const (
	loginsMax    = 128
	loginTimeout = 15 * time.Second
	window       = 128
	windowMax    = 512 // whatever a target offers
	memoryMax    = 1 << 30
	pingEvery    = 5 * time.Second
	silentMax    = 20 * time.Second

	// unackedMax is how long what was sent may stay unacknowledged by the
	// peer's kernel: a host or a network that is gone is noticed sooner than a
	// program that is busy.
	unackedMax = 3 * time.Second

	// discoveryMax is how long a discovery session lasts.
	discoveryMax = time.Minute
	// discoveryMemoryMax is the bytes of data of all discovery sessions.
	discoveryMemoryMax = 64 << 20
	// transferMax is the most data of one command.
	transferMax = 16 << 20
	// segmentMax is the most data of a PDU to this target, declared as
	// MaxRecvDataSegmentLength; segmentMin is the least that anybody may declare.
	segmentMax = 256 << 10
	segmentMin = 512
	// burstMax and firstBurstMax are the most that is agreed to as
	// MaxBurstLength and FirstBurstLength.
	burstMax      = 16<<20 - 1024
	firstBurstMax = 256 << 10
	// r2tMax is how many bursts of a command are asked for ahead at most.
	r2tMax = 16
	// connectionsMax is the most connections of an iSCSI session, whatever a target
	// offers.
	connectionsMax = 16
	// immediateMax is how many requests outside the order of commands an iSCSI
	// session may have at once.
	immediateMax = 32
	// readBuffer is how much is read from a connection ahead.
	readBuffer = 64 << 10
	// idleWorkers is how many goroutines wait for the next command instead of
	// ending: their stacks have grown to what commands need.
	idleWorkers = 32
	// droppedWait is how long a login waits for the end of what its initiator has dropped.
	droppedWait = 4 * time.Second
	// closeWait is how long a connection that was told goodbye may take to go.
	closeWait = 2 * time.Second
)

func (o *Options) defaults() {
	if o.Log == nil {
		o.Log = slog.Default()
	}
	set(&o.MaxConnections, 1)
	set(&o.SessionsMax, SessionsDefault)
	set(&o.LoginsMax, loginsMax)
	set(&o.LoginTimeout, loginTimeout)
	set(&o.Window, window)
	set(&o.MemoryMax, memoryMax)
	set(&o.PingEvery, pingEvery)
	set(&o.SilentMax, silentMax)
}

func set[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}
