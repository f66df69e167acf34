package activity

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/activity/history"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The columns of a history: part of its format. A column is an amount per second, unless
// isLevel reports it. A time is that of all requests together.
const (
	dataReadBytes = iota
	dataWriteBytes
	dataReads
	dataWrites
	dataReadTime
	dataWriteTime
	operations
	commits
	commitTime
	iscsiReadBytes
	iscsiWriteBytes
	iscsiRequests
	iscsiTime
	nfsReadBytes
	nfsWriteBytes
	nfsRequests
	nfsTime
	diskReadBytes
	diskWriteBytes
	diskSyncs
	diskSyncTime
	repairBytes
	cpuTime
	memoryBytes
	usedBytes
	capacityBytes
	s3ReadBytes
	s3WriteBytes
)

// isLevel reports whether a column holds a current value instead of a rate.
func isLevel(column int) bool { return memoryBytes <= column && column <= capacityBytes }

// row is a value for each column.
type row = [history.Columns]float64

// Unit is what the values of a chart are.
type Unit string

// The units.
const (
	Bytes          Unit = "bytes"
	BytesPerSecond Unit = "bytes/s"
	PerSecond      Unit = "1/s"
	Seconds        Unit = "seconds"
	Cores          Unit = "cores"
)

// Line has a value for each period, NaN where there is none.
type Line struct {
	Name   string
	Values []float64
}

// Chart is lines of one unit.
type Chart struct {
	Name  string // for programs
	Title string
	Unit  Unit
	Lines []Line
}

// Past is what nodes have done in periods of equal length, of which the last is not over.
type Past struct {
	From   time.Time
	Step   time.Duration
	Charts []Chart
	Silent []string // nodes whose part is missing
}

// History asks nodes for the last d in about so many periods, and adds up what they have said
// when ctx ends or after two seconds.
func History(ctx context.Context, a Asker, peers []Peer, d time.Duration, periods int) *Past {
	span := history.Last(time.Now(), d, periods)
	sums := make([]period, span.Count)
	var mu sync.Mutex
	silent := askAll(ctx, peers, func(ctx context.Context, i int) error {
		var reply wire.HistoryReply
		if err := a.Ask(ctx, peers[i].Addr, &wire.GetHistory{From: span.From, Step: uint32(span.Step), Count: uint32(span.Count)}, &reply); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for b := range slices.Chunk(reply.Records, history.RecordSize) {
			r, ok := history.Decode(b)
			if at, within := span.Index(r.Start); ok && within {
				sums[at].add(&r)
			}
		}
		return nil
	})
	return &Past{From: time.Unix(span.From, 0), Step: time.Duration(span.Step) * time.Second, Charts: charts(sums), Silent: silent}
}

// period adds the records of nodes up. It adds amounts, not rates: work that passes from a node
// that dies to another is not there twice.
type period struct {
	covered float64 // seconds, by the node that ran longest
	sums    row
}

func (p *period) add(r *history.Record) {
	p.covered = max(p.covered, r.Covered)
	for c, v := range r.Means {
		if !isLevel(c) {
			v *= r.Covered
		}
		p.sums[c] += v
	}
}

func (p *period) value(column int) float64 {
	if isLevel(column) && p.covered > 0 {
		return p.sums[column]
	}
	return quotient(p.sums[column], p.covered)
}

func quotient(a, b float64) float64 {
	if b == 0 {
		return math.NaN()
	}
	return a / b
}

func charts(periods []period) []Chart {
	line := func(name string, value func(*period) float64) Line {
		l := Line{name, make([]float64, len(periods))}
		for i := range periods {
			l.Values[i] = value(&periods[i])
		}
		return l
	}
	of := func(name string, column int) Line {
		return line(name, func(p *period) float64 { return p.value(column) })
	}
	mean := func(name string, took, requests int) Line {
		return line(name, func(p *period) float64 { return quotient(p.sums[took], p.sums[requests]) })
	}
	return []Chart{
		{"throughput", "Throughput", BytesPerSecond, []Line{of("read", dataReadBytes), of("written", dataWriteBytes)}},
		{"requests", "Requests", PerSecond, []Line{of("reads", dataReads), of("writes", dataWrites), of("metadata", operations)}},
		{"latency", "Latency", Seconds, []Line{mean("read", dataReadTime, dataReads), mean("write", dataWriteTime, dataWrites)}},
		{"space", "Disk space", Bytes, []Line{of("used", usedBytes), of("capacity", capacityBytes)}},
		{"repair", "Repair", BytesPerSecond, []Line{of("copied", repairBytes)}},
		{"disks", "Disks", BytesPerSecond, []Line{of("read", diskReadBytes), of("written", diskWriteBytes)}},
		{"syncs", "Sync latency", Seconds, []Line{mean("disk sync", diskSyncTime, diskSyncs), mean("metadata commit", commitTime, commits)}},
		{"iscsi", "iSCSI", BytesPerSecond, []Line{of("read", iscsiReadBytes), of("written", iscsiWriteBytes)}},
		{"nfs", "NFS", BytesPerSecond, []Line{of("read", nfsReadBytes), of("written", nfsWriteBytes)}},
		{"s3", "S3", BytesPerSecond, []Line{of("read", s3ReadBytes), of("written", s3WriteBytes)}},
		{"gateways", "Gateway latency", Seconds, []Line{mean("iSCSI", iscsiTime, iscsiRequests), mean("NFS", nfsTime, nfsRequests)}},
		{"cpu", "CPU", Cores, []Line{of("used", cpuTime)}},
		{"memory", "Memory", Bytes, []Line{of("resident", memoryBytes)}},
	}
}
