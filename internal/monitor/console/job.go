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

// start runs the command of a form, and fails if that does so soon.
func (v *visit) start(f *form) (string, error) {
	c, id := v.Console, rand.Text()
	j := &job{id: id, name: v.who.Name, token: v.token(v.r), title: f.Name, text: f.Text, back: f.Back, done: make(chan struct{})}
	if err := c.jobs.add(j); err != nil {
		return "", err
	}
	go func() {
		defer close(j.done)
		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		if f.Effect == Reads {
			defer time.AfterFunc(readTimeout, cancel).Stop()
		}
		j.err = contain(func() error { return c.conf.Commands.Run(ctx, f.call, &j.out) })
		if f.Effect != Reads {
			c.conf.Logger.Info("ran a command from the console", "by", f.call.By, "command", j.text, "failed", j.err != nil)
			c.answers.outdate()
		}
		time.AfterFunc(resultKept, func() { c.jobs.remove(id) })
	}()
	select {
	case <-j.done:
		if j.err != nil && len(j.out.blocks) == 0 {
			return "", j.err
		}
	case <-time.After(jobWait):
	}
	return id, nil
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
