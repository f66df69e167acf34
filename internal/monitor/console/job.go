package console

import (
	"context"
	"crypto/rand"
	"net/http"
	"slices"
	"sync"
	"time"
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
	mu   sync.Mutex
	list []*job // the oldest first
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
func (v *visit) launch(j *job, run func(context.Context) error) error {
	c := v.Console
	j.id, j.name, j.token, j.done = rand.Text(), v.who.Name, v.token(v.r), make(chan struct{})
	j.sawFiles = v.seesFiles()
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

// start runs the command of a form, and fails if that does so soon.
func (v *visit) start(f *form) (string, error) {
	j, c := &job{title: f.Name, text: f.Text, back: f.Back, rights: f.Command}, v.Console
	if err := v.launch(j, func(ctx context.Context) error { return c.runCommand(ctx, f.call, j.text, &j.out) }); err != nil {
		return "", err
	}
	if j.over() && j.err != nil && len(j.out.blocks) == 0 {
		return "", j.err
	}
	return j.id, nil
}

// result is a job as it is shown.
type result struct {
	section
	Tone tone
	Back string
}

func (v *visit) showResult() {
	j := v.jobs.find(v.r.PathValue("id"), v.token(v.r))
	if j == nil {
		v.refuse(http.StatusNotFound, "This result has expired, or the command ran on another node. The Events page lists all changes.")
		return
	}
	if !v.who.Role.Includes(j.rights.Role) || j.sawFiles && !v.seesFiles() {
		v.refuse(http.StatusForbidden, "Your role has changed, and no longer allows you to see this result.")
		return
	}
	if j.task != nil {
		v.showTaskResult(j)
		return
	}
	r, over := &result{section{ID: "result", Title: "Running", Command: j.text}, "busy", j.back}, j.over()
	if over {
		r.Title, r.Tone = "Done", "good"
		if j.err != nil {
			r.Title, r.Tone, r.Error = "Failed", "bad", j.err.Error()
		}
		v.fill(&r.section, &panel{title: "Result"}, &j.out)
	} else {
		r.Parts = []part{{Empty: "The command continues if you leave this page."}}
	}
	v.show(http.StatusOK, "result", frame{Title: j.title, Under: pageAt(j.back), Detail: true, Live: true, Reload: !over, Body: r})
}
