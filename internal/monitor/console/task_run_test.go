package console

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// undoCommands has the commands "add", which creates its arguments, "keep" and "remove". Each fails after its
// work if its command line equals fails.
type undoCommands struct {
	Commands
	fails string
	ran   []string
}

func (*undoCommands) List() map[string]*Command {
	return map[string]*Command{"add": {}, "keep": {}, "remove": {}}
}

func (*undoCommands) Text(call Call) (string, error) { return call.words(), nil }

func (c *undoCommands) Run(_ context.Context, call Call, out *Output) error {
	line := call.Name + " " + strings.Join(call.Args, " ")
	c.ran = append(c.ran, line)
	if call.By != "alice" {
		return errors.New("the call names no user")
	}
	for _, name := range call.Args {
		if call.Name == "add" {
			out.OnUndo(Call{Name: "remove", Args: []string{name}})
		}
	}
	if line == c.fails {
		return errors.New("refused")
	}
	return nil
}

func TestAFailedTaskRemovesOnlyWhatItHasCreated(t *testing.T) {
	const all = "add a b, keep c, add d, add e"
	for _, x := range []struct {
		fails       string
		outcome     error
		ran, states string
	}{
		{"", nil, all, "done done done done"},
		{"add d", nil, "add a b, keep c, add d, remove d, remove b, remove a", "undone done failed not run"},
		{"", errors.New("no answer"), all + ", remove e, remove d, remove b, remove a", "undone done undone undone"},
		{"remove d", errors.New("no answer"), all + ", remove e, remove d", "done done done undone"},
	} {
		plan := &Plan{Finish: func(context.Context, string) ([]Instruction, error) { return nil, x.outcome }}
		texts := strings.Split(all, ", ")
		for _, text := range texts {
			words := strings.Fields(text)
			plan.Steps = append(plan.Steps, Step{Call: Call{Name: words[0], Args: words[1:], By: "alice"}})
		}
		commands := &undoCommands{fails: x.fails}
		v := &pageView{Console: &Console{conf: Config{Commands: commands, Logger: quiet}}}
		j := &job{task: &taskRun{Plan: plan, texts: texts, outputs: make([]Output, len(texts))}, done: make(chan struct{})}
		j.err = j.task.run(t.Context(), v.Console)
		close(j.done)
		var states []string
		for _, s := range v.stepResults(j) {
			states = append(states, s.State)
		}
		if ran := strings.Join(commands.ran, ", "); ran != x.ran || strings.Join(states, " ") != x.states {
			t.Errorf("%+v: ran %s, with the states %q", x, ran, states)
		}
		if remains := j.err != nil && strings.Contains(j.err.Error(), "Some changes remain"); remains != (x.fails == "remove d") {
			t.Errorf("%+v: got %v", x, j.err)
		}
	}
}
