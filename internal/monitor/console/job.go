package console

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	jobsMax     = 8  // that run at once, of one name
	resultsMax  = 64 // that are kept
	resultKept  = 10 * time.Minute
	readTimeout = time.Minute // of a command that changes nothing
	// jobWait is how long a form waits for its command, to show a failure where it can be mended.
	jobWait = 5 * time.Second
)

// job is a command that somebody has started. It goes on when they leave.
type job struct {
	id          string
	name, token string // of the login: nobody else sees it
	title, text string
	back        string
	rights      *Command      // what it has required
	sawFiles    bool          // its output may name files
	task        *taskRun      // nil for a single command
	call        Call          // of a single command; after its end, only while it awaits a confirmation
	askedAgain  time.Time     // when it has repeated a question whose effect had changed
	submission  string        // see pageView.once
	done        chan struct{} // then out and err may be read
	out         Output
	err         error
}

func (j *job) over() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

type jobs struct {
	mu       sync.Mutex
	list     []*job                   // the oldest first
	starting map[string]chan struct{} // by submission; closed when its job was started or refused
}

func (js *jobs) add(j *job) error {
	js.mu.Lock()
	defer js.mu.Unlock()
	running := 0
	for _, o := range js.list {
		if o.name == j.name && !o.over() {
			running++
		}
	}
	if running >= jobsMax {
		return errBusy
	}
	if i := slices.IndexFunc(js.list, (*job).over); i >= 0 && len(js.list) >= resultsMax {
		js.list = slices.Delete(js.list, i, i+1)
	}
	js.list = append(js.list, j)
	return nil
}

func (js *jobs) remove(id string) {
	js.mu.Lock()
	defer js.mu.Unlock()
	js.list = slices.DeleteFunc(js.list, func(j *job) bool { return j.id == id })
}

func (js *jobs) find(id, token string) *job {
	js.mu.Lock()
	defer js.mu.Unlock()
	if i := slices.IndexFunc(js.list, func(j *job) bool { return j.id == id && j.token == token }); i >= 0 {
		return js.list[i]
	}
	return nil
}

// launch runs a job for the visitor, and waits for it at most jobWait.
func (v *pageView) launch(j *job, run func(context.Context) error) error {
	c := v.Console
	j.id, j.name, j.token, j.done = rand.Text(), v.who.Name, v.token(v.r), make(chan struct{})
	j.sawFiles, j.submission = v.seesFiles(), v.submission
	if err := c.jobs.add(j); err != nil {
		return err
	}
	go func() {
		defer close(j.done)
		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		if j.rights.Effect == Reads {
			defer time.AfterFunc(readTimeout, cancel).Stop()
		}
		if j.err = contain(func() error { return run(ctx) }); j.task != nil {
			j.task.dropSecrets()
		}
		time.AfterFunc(resultKept, func() { c.jobs.remove(j.id) })
	}()
	select {
	case <-j.done:
	case <-time.After(jobWait):
	}
	return nil
}

// runCommand runs a command of a job. text is its command line.
func (c *Console) runCommand(ctx context.Context, call Call, text string, out *Output) error {
	err := contain(func() error { return c.conf.Commands.Run(ctx, call, out) })
	if c.conf.Commands.List()[call.Name].Effect != Reads {
		c.conf.Logger.Info("ran a command from the console", "by", call.By, "command", text, "failed", err != nil)
		c.answers.outdate()
	}
	return err
}

// start runs a single command as a job. If the call confirms a question, asked is the job that has asked it.
func (v *pageView) start(command *Command, call Call, back string, asked *job) (*job, error) {
	if command.Effect != Reads {
		if err := v.confirm(command); err != nil {
			return nil, fmt.Errorf("nothing was done: %w", err)
		}
	}
	text, err := v.commandLine(call)
	if err != nil {
		return nil, err
	}
	j, c := &job{title: command.Name, text: text, back: back, rights: command}, v.Console
	return j, v.launch(j, func(ctx context.Context) error {
		if asked != nil && time.Since(asked.askedAgain) > freshQuestion {
			if same, err := c.askAgain(ctx, asked, j); !same {
				return err
			}
		}
		err := c.runCommand(ctx, call, text, &j.out)
		if questionOf(err) != nil {
			j.call = call
		}
		return err
	})
}

// freshQuestion is how long a repeated question can be confirmed without a further check. On a busy volume,
// the figures in a question change all the time.
const freshQuestion = time.Minute

// askAgain repeats the call that has asked a question, and reports whether it asks the same again. If not,
// the repeated call's outcome becomes that of j.
func (c *Console) askAgain(ctx context.Context, asked, j *job) (same bool, _ error) {
	var out Output
	err := c.runCommand(ctx, asked.call, asked.text, &out)
	now, was := questionOf(err), asked.question()
	if now != nil && now.Text == was.Text && now.Confirm.Advice == was.Confirm.Advice && out.text() == asked.out.text() {
		return true, nil
	}
	if j.out = out; now != nil {
		j.call, j.askedAgain = asked.call, time.Now()
	}
	return false, err
}

// commandLine returns a call as the event log has it.
func (c *Console) commandLine(call Call) (string, error) {
	text, err := c.conf.Commands.Text(call)
	return wire.Clip(text, wire.EventTextMax), err
}
