package idmap

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheMachineIsAskedForNamesAndNotForNumbers(t *testing.T) {
	if _, err := exec.LookPath("getent"); err != nil {
		t.Skip(err)
	}
	m := New()
	for name, there := range map[string]bool{"root": true, "0": false, " +0": false, "--help": false, "": false, "root\x00": false, "nobody-at-all": false} {
		user, err := m.User(t.Context(), name)
		group, failed := m.Group(t.Context(), name)
		if err = errors.Join(err, failed); err != nil || (user != nil) != there || (group != nil) != there {
			t.Errorf("%q is %v and %v: %v", name, user, group, err)
		}
	}
}

func TestAnswersAreKeptForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, lines := New(), map[string]string{"passwd": "al ice:x:7:8::/:/bin/sh", "initgroups": "al ice   20 21"}
		var down error
		m.getent = func(_ context.Context, database, _ string) (string, error) { return lines[database], down }
		after := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d)
			cred, err := m.User(t.Context(), "Al Ice")
			got := fmt.Sprint(err)
			if cred != nil {
				got = fmt.Sprint(cred.UID, cred.GID, cred.Groups)
			}
			if synctest.Wait(); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		}
		after(0, "7 8 [20 21]")
		lines["initgroups"] = "al ice"
		after(2*fresh, "7 8 [20 21]")
		after(0, "7 8 []")
		down = errors.New("down")
		after(2*fresh, "7 8 []")
		after(stale, "down")
	})
}

func TestAUserIsFoundByNumberWithThePrimaryGroup(t *testing.T) {
	m := New()
	m.getent = func(_ context.Context, database, name string) (string, error) {
		return map[string]string{"passwd 7": "alice:x:7:8::/:/bin/sh", "initgroups alice": "alice  20 21"}[database+" "+name], nil
	}
	if cred, err := m.UserByID(t.Context(), 7); err != nil || cred == nil || fmt.Sprint(cred.Groups) != "[20 21 8]" {
		t.Errorf("user 7 is %+v: %v", cred, err)
	}
	if cred, err := m.UserByID(t.Context(), 9); err != nil || cred != nil {
		t.Errorf("user 9 is %+v: %v", cred, err)
	}
}
