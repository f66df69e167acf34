package replica

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Host is what a replica needs of its chunkserver.
type Host interface {
	// Call passes a request to Handle of the group's replica on another disk, at most once. It fails when ctx
	// ends, or when that replica makes no progress.
	Call(ctx context.Context, disk ashlar.DiskID, request protocol.Request) (*protocol.Reply, error)
	// Report returns when the masters have recorded a report. It fails if its epoch is not the current one.
	Report(ctx context.Context, report Report) error
	// Lease fails unless the chunkserver's lease is valid (I-6).
	Lease() error
	// Admit fails if a session is fenced (I-7).
	Admit(ashlar.SessionID) error
	// WriteMin returns the number of in-sync replicas that a change needs.
	WriteMin() int
	// Replaced returns the disks that have left the group, but may still have its blocks (I-16).
	Replaced() []ashlar.DiskID
}

// ReportKind says what a primary tells the masters.
type ReportKind uint8

const (
	// Failed says that an in-sync replica does not work, or is out of date. It can be the primary itself.
	Failed ReportKind = iota
	// Synced says that a syncing replica equals the group, and that all changes now wait for it.
	Synced
	// Changed says that the replicas outside the in-sync set are no longer up to date (I-5).
	Changed
	// Renew asks for a new epoch.
	Renew
)

// Report is a message from the primary of an epoch to the masters.
type Report struct {
	Kind  ReportKind
	Epoch ashlar.Epoch
	Disk  ashlar.DiskID
	Cause error
}

// Scheduler provides concurrency, time and chance.
type Scheduler interface {
	// Go runs f concurrently. It does not call f itself.
	Go(f func())
	// Wait returns when ctx has ended or done is closed. done may be nil.
	Wait(ctx context.Context, done <-chan struct{})
	// After calls f after a time, unless stop is called first. f must not wait.
	After(d time.Duration, f func()) (stop func() bool)
	Now() time.Time
	Random() uint64
}

// Goroutines is the Scheduler of a running chunkserver.
type Goroutines struct{ Clock clock.Clock }

func (Goroutines) Go(f func())                                   { go f() }
func (g Goroutines) After(d time.Duration, f func()) func() bool { return g.Clock.AfterFunc(d, f) }
func (g Goroutines) Now() time.Time                              { return time.Unix(0, g.Clock.Wall()) }
func (Goroutines) Random() uint64                                { return rand.Uint64() }

func (Goroutines) Wait(ctx context.Context, done <-chan struct{}) {
	select {
	case <-ctx.Done():
	case <-done:
	}
}

// sleep waits for a time, and reports whether ctx is still live.
func (r *Replica) sleep(ctx context.Context, d time.Duration) bool {
	done := make(chan struct{})
	defer r.Scheduler.After(d, func() { close(done) })()
	r.Scheduler.Wait(ctx, done)
	return ctx.Err() == nil
}

// parallel calls f for 0 to n-1 concurrently, and returns the error of the lowest number.
func (r *Replica) parallel(n int, f func(i int) error) error {
	errs, done := make([]error, n), make([]chan struct{}, n)
	for i := 1; i < n; i++ {
		done[i] = make(chan struct{})
		r.Scheduler.Go(func() {
			errs[i] = f(i)
			close(done[i])
		})
	}
	var first error
	for i := range n {
		if i == 0 {
			errs[0] = f(0)
		} else {
			r.Scheduler.Wait(context.Background(), done[i])
		}
		if first == nil {
			first = errs[i]
		}
	}
	return first
}
