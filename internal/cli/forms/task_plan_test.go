package forms

import (
	"fmt"
	"maps"
	"testing"
	"testing/fstest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/backupcmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

func TestThePermissionsFormSavesOnlyTheFieldsThatTheUserChanged(t *testing.T) {
	opened, err := fstest.MapFS{"f": {Mode: 0o644, Sys: &ashlar.Attr{UID: 1, GID: 2}}}.Stat("f")
	if err != nil {
		t.Fatal(err)
	}
	for want, edited := range map[string]map[string]string{
		"":                         nil,
		"[5 main:/f]":              {"user": "5"},
		"[:6 main:/f]":             {"group": "6"},
		"[o-rwx main:/f]":          {"o": "none"},
		"[1:2 main:/f][7 main:/f]": {"recursive": "true", "mode": "7"},
	} {
		task := &task{Request: &console.Request{Answers: map[string]string{"path": "main:/f"}}}
		for _, q := range withFormerValues(accessQuestions(opened)) {
			task.Answers[q.Key] = q.Default
		}
		maps.Copy(task.Answers, edited)
		if err := task.planPermissions(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, step := range task.plan.Steps {
			got += fmt.Sprint(step.Call.Args)
		}
		if got != want {
			t.Errorf("%q: the commands get %s, want %s", edited, got, want)
		}
	}
}

func TestTheConsoleAcceptsBackupStoresInOnlyOneDirectory(t *testing.T) {
	inv := newInvocation(nil, console.Call{}, &console.Output{})
	for _, rest := range []string{"/store", "", "/", "/.", "/..", "/.. ", "/../other", "/link/store", "-other/store"} {
		if _, _, err := new(backupcmd.StoreOptions).Read(inv, backupcmd.ConsoleStores+rest); (err == nil) != (rest == "/store") {
			t.Errorf("%q: got %v", rest, err)
		}
	}
}
