package master

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// jobPoll is how long a request for the state of a job waits for its end.
const jobPoll = 500 * time.Millisecond

// job is work that takes longer than a request. Its caller polls it.
type job struct {
	ended chan struct{}

	mu    sync.Mutex
	state wire.JobState
	err   error
}

func newJob() *job { return &job{ended: make(chan struct{})} }

func (j *job) progress(step string, done, total uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.state.Step, j.state.Done, j.state.Total = step, done, total
}

// end publishes the result, or the error.
func (j *job) end(result any, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.err = err; err == nil {
		j.state.Result, j.err = json.Marshal(result)
	}
	close(j.ended)
}

func (j *job) running() bool {
	select {
	case <-j.ended:
		return false
	default:
		return true
	}
}

// poll waits briefly for the end of the job, and returns its state.
func (j *job) poll(ctx context.Context, clk clock.Clock) (wire.Message, error) {
	t := timeout(clk, jobPoll)
	defer t.stop()
	select {
	case <-j.ended:
	case <-t.c:
	case <-ctx.Done():
	}
	return j.current()
}

// current returns the state of the job.
func (j *job) current() (wire.Message, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	state := j.state
	return &state, j.err
}
