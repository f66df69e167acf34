package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// taskRun is the progress of a task's plan.
type taskRun struct {
	*Plan
	retry    string   // the address of the form with its answers
	texts    []string // the command line of each step
	outputs  []Output // of each step; may be read when the step has ended
	finished atomic.Int32
	// The other fields may be read when the job is over.
	instructions []Instruction
	incomplete   Incomplete
	undone       []string // for each step, the command lines that have undone it completely
}

// startTask plans a task, and runs its steps as a job.
func (v *pageView) startTask(ctx context.Context, f *taskForm) (*job, error) {
	if err := v.confirm(taskRights); err != nil {
		return nil, fmt.Errorf("nothing was done: %w", err)
	}
	plan, err := f.plan(ctx)
	if err != nil {
		return nil, err
	}
	t := &taskRun{Plan: plan, retry: TaskURL(f.Name) + "?" + f.retry().Encode(), texts: make([]string, len(plan.Steps)), outputs: make([]Output, len(plan.Steps))}
	for i := range plan.Steps {
		if call := &plan.Steps[i].Call; call.Name != "" {
			if t.texts[i], err = v.prepareStep(call); err != nil {
				return nil, fmt.Errorf("nothing was done: %w", err)
			}
		}
	}
	j, c := &job{title: f.Title, back: f.Back, rights: taskRights, task: t}, v.Console
	return j, v.launch(j, func(ctx context.Context) error { return t.run(ctx, c) })
}

// prepareStep completes a call, checks that the visitor may run it, and returns its command line.
func (v *pageView) prepareStep(call *Call) (string, error) {
	call.By, call.SeesFiles = v.actor(v.who, v.r), v.seesFiles()
	if names := call.Flags[keyFlag]; len(names) == 1 && names[0] == HeldKey {
		key := v.backupKeys.get(v.token(v.r))
		if key == nil {
			return "", errors.New("the console no longer has the private key: open the backup under Files, and choose the key file again")
		}
		call.Files = map[string][]byte{HeldKey: key}
	}
	text, err := v.conf.Commands.Text(*call)
	if err != nil {
		return "", err
	}
	if why := v.denial(v.conf.Commands.List()[call.Name]); why != "" {
		return "", errors.New(why)
	}
	return text, nil
}

// run runs the steps and checks their outcome. If either fails, it removes what the steps have created.
func (t *taskRun) run(ctx context.Context, c *Console) error {
	err := contain(func() error { return t.runSteps(ctx, c) })
	if err == nil || errors.As(err, &t.incomplete) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if undoErr := t.undo(ctx, c); undoErr != nil {
		return fmt.Errorf("%w\nSome changes remain, because undoing them failed: %w", err, undoErr)
	}
	return err
}

// undoTimeout limits how long a failed task may take to undo its steps.
const undoTimeout = 2 * time.Minute

// undo runs the calls of [Output.OnUndo] in reverse order. It stops at the first failure, because the
// object that remains may need the earlier ones.
func (t *taskRun) undo(ctx context.Context, c *Console) error {
	t.undone = make([]string, len(t.Steps))
	for i, step := range slices.Backward(t.Steps) {
		var texts []string
		for _, call := range slices.Backward(t.outputs[i].undo) {
			call.By, call.SeesFiles = step.Call.By, step.Call.SeesFiles
			text, err := c.conf.Commands.Text(call)
			if err == nil {
				err = c.runCommand(ctx, call, text, &Output{})
			}
			if err != nil {
				return fmt.Errorf("`%s`: %w", cmp.Or(text, call.Name), err)
			}
			texts = append(texts, text)
		}
		t.undone[i] = strings.Join(texts, "; ")
	}
	return nil
}

func (t *taskRun) runSteps(ctx context.Context, c *Console) (err error) {
	printed := ""
	for i, step := range t.Steps {
		if step.Call.Name != "" {
			err := c.runCommand(ctx, step.Call, t.texts[i], &t.outputs[i])
			if err != nil {
				return err
			}
			printed = t.outputs[i].text()
		}
		t.finished.Add(1)
	}
	if t.Finish != nil {
		t.instructions, err = t.Finish(ctx, printed)
	}
	return err
}

// dropSecrets removes the passwords and uploaded files from a plan that has ended.
func (t *taskRun) dropSecrets() {
	for i := range t.Steps {
		t.Steps[i].Call.Secret, t.Steps[i].Call.Files = "", nil
	}
}

// stepResult is a step as it is shown.
type stepResult struct {
	section
	State string
	Tone  tone
}

func (v *pageView) stepResults(j *job) []stepResult {
	t, over := j.task, j.over()
	finished, out := int(t.finished.Load()), make([]stepResult, len(t.Steps))
	for i := range t.Steps {
		s := stepResult{section{ID: fmt.Sprint("step", i), Title: t.Steps[i].Title, Command: t.texts[i]}, "not run", "plain"}
		switch {
		case s.Command == "":
			s.State = "kept"
		case i < finished && over && j.err != nil && t.undone[i] != "":
			s.State, s.Command = "undone", t.undone[i]
		case i < finished:
			s.State, s.Tone = "done", "good"
		case i == finished && over:
			s.State, s.Tone = "failed", "bad"
		case i == finished:
			s.State, s.Tone = "running", "busy"
		case !over:
			s.State = "waiting"
		}
		if s.State == "failed" || s.State == "done" && !t.Steps[i].Quiet {
			v.fill(&s.section, &panel{title: s.Title}, &t.outputs[i])
		}
		out[i] = s
	}
	return out
}

// taskResult is a task's job as it is shown.
type taskResult struct {
	State, Headline, Error string
	Tone                   tone
	Steps                  []stepResult
	Instructions           []Instruction
	Links                  []link // the first is the likely next step
}

func (v *pageView) showTaskResult(j *job) {
	t, over := j.task, j.over()
	r := &taskResult{State: "Running", Tone: "busy", Headline: "The task continues if you leave this page."}
	switch {
	case over && j.err != nil:
		r.State, r.Tone, r.Error = "Failed", "bad", j.err.Error()
		r.Headline, r.Links = "The task is not complete. Only the steps marked as done remain in effect.", []link{{Text: "Try again", URL: t.retry}}
	case over:
		r.State, r.Tone, r.Headline, r.Instructions = "Done", "good", cmp.Or(t.Done, "The task is complete."), t.instructions
		if t.incomplete != "" {
			r.State, r.Tone, r.Headline = "Incomplete", "warn", t.incomplete.Error()
		}
		if t.Page != "" {
			r.Links = []link{{Text: t.PageName, URL: t.Page}}
		}
	case int(t.finished.Load()) == len(t.Steps):
		r.Headline = cmp.Or(t.Finishing, r.Headline)
	}
	r.Steps, r.Links = v.stepResults(j), append(r.Links, link{Text: "Go back", URL: j.back})
	v.show(http.StatusOK, "task-result", frame{Title: j.title, Under: pageAt(j.back), Detail: true, Live: !over, Reload: !over, Body: r})
}
