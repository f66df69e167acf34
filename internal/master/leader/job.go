package leader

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

// Job is work that takes longer than a request. Its caller polls it.
type Job struct {
	ended chan struct{}

	mu    sync.Mutex
	state wire.JobState
	err   error
}

// NewJob returns a running job.
func NewJob() *Job { return &Job{ended: make(chan struct{})} }

// Progress publishes the current step.
func (j *Job) Progress(step string, done, total uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.state.Step, j.state.Done, j.state.Total = step, done, total
}

// End publishes the result, or the error.
func (j *Job) End(result any, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.err = err; err == nil {
		j.state.Result, j.err = json.Marshal(result)
	}
	close(j.ended)
}

// Running reports whether the job has not ended yet.
func (j *Job) Running() bool {
	select {
	case <-j.ended:
		return false
	default:
		return true
	}
}

// Poll waits briefly for the end of the job, and returns its state.
func (j *Job) Poll(ctx context.Context, clk clock.Clock) (wire.Message, error) {
	clock.SleepOr(ctx, clk, jobPoll, j.ended)
	return j.State()
}

// State returns the state of the job.
func (j *Job) State() (wire.Message, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	state := j.state
	return &state, j.err
}
