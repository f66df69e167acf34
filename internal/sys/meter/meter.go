// Package meter counts what a node does, where it is done: two looks at the clock and a few
// atomic additions for a request, and no allocation. It starts no goroutine and shows nothing;
// packages activity and metrics read it.
//
// Whoever counts is given a *Node, and counts nothing if that is nil, as in simulations.
package meter

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// Instant is when something began.
type Instant time.Duration

var start = time.Now()

// Now costs half as much as time.Now, which reads the time of day, too.
func Now() Instant { return Instant(time.Since(start)) }

// Since returns how long ago i was.
func Since(i Instant) time.Duration { return time.Duration(Now() - i) }

// Op is what a request does.
type Op uint8

// The operations.
const (
	Read Op = iota
	Write
	Sync
	Other
	Ops // how many there are
)

// String returns the name that metrics have for it.
func (o Op) String() string { return [Ops]string{"read", "write", "sync", "other"}[o] }

// Service is a part of a node that answers requests.
type Service uint8

// The services.
const (
	Data     Service = iota // a chunkserver, for clients
	Metadata                // a master, for clients
	ISCSI
	NFS
	Replica // a chunkserver, for primaries
	S3
	Services // how many there are
)

// String returns the name that metrics have for it.
func (s Service) String() string {
	return [Services]string{"data", "metadata", "iscsi", "nfs", "replica", "s3"}[s]
}

// Bounds are the upper ends of the buckets that durations are counted in.
var Bounds = [...]time.Duration{
	25 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second,
}

// Flow counts requests of one kind.
type Flow struct {
	bytes, nanos, errors atomic.Uint64
	buckets              [len(Bounds) + 1]atomic.Uint64
}

// Add counts a request. The bytes of one that failed do not count.
func (f *Flow) Add(bytes int, took time.Duration, failed bool) {
	if failed {
		f.errors.Add(1)
	} else if bytes > 0 {
		f.bytes.Add(uint64(bytes))
	}
	f.nanos.Add(uint64(took))
	f.buckets[bucket(took)].Add(1)
}

// addMany counts n requests as if each had taken an equal share of took.
func (f *Flow) addMany(n uint32, bytes uint64, took time.Duration) {
	f.bytes.Add(bytes)
	f.nanos.Add(uint64(took))
	f.buckets[bucket(took/time.Duration(n))].Add(uint64(n))
}

func bucket(took time.Duration) (i int) {
	for i < len(Bounds) && took > Bounds[i] {
		i++
	}
	return i
}

// Count is what a Flow has counted.
type Count struct {
	Requests, Errors, Bytes uint64
	Seconds                 float64 // of all requests together
}

// Plus returns the sum of two counts.
func (c Count) Plus(d Count) Count {
	return Count{c.Requests + d.Requests, c.Errors + d.Errors, c.Bytes + d.Bytes, c.Seconds + d.Seconds}
}

// Histogram returns the count, and how many of its requests took at most each of Bounds.
func (f *Flow) Histogram() (c Count, within [len(Bounds)]uint64) {
	for i := range within {
		c.Requests += f.buckets[i].Load()
		within[i] = c.Requests
	}
	c.Requests += f.buckets[len(Bounds)].Load()
	c.Errors, c.Bytes, c.Seconds = f.errors.Load(), f.bytes.Load(), float64(f.nanos.Load())/1e9
	return c, within
}

// Count returns what was counted.
func (f *Flow) Count() Count {
	c, _ := f.Histogram()
	return c
}

// Traffic is a Flow for each Op.
type Traffic [Ops]Flow

// Counts returns what was counted.
func (t *Traffic) Counts() (c Counts) {
	for op := range t {
		c[op] = t[op].Count()
	}
	return c
}

// Counts is what a Traffic has counted.
type Counts [Ops]Count

// Sum adds all operations up.
func (c Counts) Sum() Count { return c[Read].Plus(c[Write]).Plus(c[Sync]).Plus(c[Other]) }

// Disk counts system calls on the files of a disk, and knows how full it is.
type Disk struct {
	Traffic
	Total, Free atomic.Uint64 // bytes
}

// KindsMax must be above the kinds of all messages. A test in internal/monitor/metrics checks this.
const KindsMax = 2048

// Node is all that one process counts. The zero value is ready.
type Node struct {
	Services [Services]Traffic
	// Operations counts those of Metadata by the kind of their message.
	Operations [KindsMax]atomic.Uint64
	// Commits are the leader's log entries, from when they are proposed until they are applied.
	Commits Flow
	// Recalls are the waits of operations for leases that others have.
	Recalls Flow
	// Delegations counts the NFS read delegations of a gateway.
	Delegations Delegations
	// Repaired counts bytes received for members that are being brought up to date.
	Repaired atomic.Uint64
	// Skew is by how many nanoseconds the clock was last seen to be ahead of the masters'.
	Skew atomic.Int64

	mu      sync.RWMutex
	disks   map[string]*Disk
	clients map[Who]*client

	s3Mu      sync.Mutex
	s3Replies map[S3Reply]uint64
}

// Disk returns what counts for the disk at path, nil if n is.
func (n *Node) Disk(path string) *Disk {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.disks == nil {
		n.disks = map[string]*Disk{}
	}
	if n.disks[path] == nil {
		n.disks[path] = new(Disk)
	}
	return n.disks[path]
}

// Disks returns all disks by their paths.
func (n *Node) Disks() map[string]*Disk {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return maps.Clone(n.disks)
}

// RemoveDisk forgets the disk at path. It does nothing if n is nil.
func (n *Node) RemoveDisk(path string) {
	if n != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.disks, path)
	}
}
