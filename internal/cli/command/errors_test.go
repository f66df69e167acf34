package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func TestEveryErrorHasItsExitStatus(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want int
	}{
		{nil, exit.OK},
		{errors.New("whatever"), exit.Failed},
		{context.Canceled, exit.Failed},
		{context.DeadlineExceeded, exit.Unavailable},
		{cmderr.Usagef("wrong"), exit.Usage},
		{fmt.Errorf("wrapped: %w", cmderr.Usagef("wrong")), exit.Usage},
		{&config.Error{Where: "f:1:1", What: "wrong"}, exit.Usage},
		{exit.Error{Code: exit.AtRisk, Err: errors.New("")}, exit.AtRisk},
		{os.ErrNotExist, exit.NotFound},
		{ashlar.E("x", ashlar.NotExist, "y", nil), exit.NotFound},
		{cmderr.Hintf(ashlar.E("x", ashlar.NotExist, "y", nil), "look"), exit.NotFound},
		{cmderr.Hintf(Failf(ashlar.NotExist, "no %s", "y"), "look"), exit.NotFound},
		{Failf(ashlar.Invalid, "wrong"), exit.Usage},
		{ashlar.E("x", ashlar.Invalid, "y", nil), exit.Usage},
		{ashlar.E("x", ashlar.Unreachable, "y", nil), exit.Unavailable},
		{ashlar.E("x", ashlar.Timeout, "y", context.DeadlineExceeded), exit.Unavailable},
		{ashlar.E("x", ashlar.NoSpace, "y", nil), exit.Failed},
		{ashlar.E("x", ashlar.Auth, "y", nil), exit.Failed},
	} {
		if got := exit.Status(tt.err); got != tt.want {
			t.Errorf("exitOf(%v) = %d, want %d", tt.err, got, tt.want)
		}
	}
}

func TestErrorsSayWhatToDoNext(t *testing.T) {
	for kind, want := range map[ashlar.Kind]string{
		ashlar.Unreachable:  "dev status",
		ashlar.Auth:         "ashlar key create",
		ashlar.WrongCluster: "check masters",
		ashlar.NoSpace:      "add a disk",
	} {
		var errs bytes.Buffer
		ReportError(NewInvocation(Stdio{Err: &errs}), ashlar.E("x", kind, "y", nil))
		if !strings.Contains(errs.String(), "next: ") || !strings.Contains(errs.String(), want) {
			t.Errorf("%v: %q", kind, errs.String())
		}
	}
	if cmderr.Hintf(nil, "look") != nil {
		t.Error("a hint made an error of none")
	}
}

func TestAnErrorShowsNamesAsText(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{&fs.PathError{Op: "open", Path: "two\nlines", Err: fs.ErrNotExist}, `open "two\nlines": file does not exist`},
		{fmt.Errorf("main: %w", &os.LinkError{Op: "rename", Old: "a\x1b[31m", New: "b", Err: fs.ErrExist}), `main: rename "a\x1b[31m" b: file already exists`},
		{ashlar.E("drain", ashlar.NotExist, "gw\r1", nil), `drain "gw\r1": does not exist`},
		{cmderr.Usagef("%s is no size", "1\u202e"), `"1\u202e" is no size`},
		{errors.Join(errors.New("first"), errors.New("red \x1b[31m")), "first\n" + `red \x1b[31m`},
	} {
		if got := PrintableError(c.err); got != c.want {
			t.Errorf("%q is shown as\n%s, want\n%s", c.err, got, c.want)
		}
	}
}
