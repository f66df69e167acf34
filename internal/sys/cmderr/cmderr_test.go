package cmderr

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestAHintKeepsTextAndKind(t *testing.T) {
	cause := ashlar.E("open", ashlar.Busy, "disk", nil)
	err := Hintf(Hintf(cause, "inner"), "stop %s", "n1")
	if err.Error() != cause.Error() || ashlar.KindOf(err) != ashlar.Busy || IsUsage(err) {
		t.Errorf("got %q of kind %v", err, ashlar.KindOf(err))
	}
	if got := Hint(fmt.Errorf("serve: %w", err)); got != "stop n1" {
		t.Errorf("hint %q, want the outermost", got)
	}
	if Hint(cause) != "" || Hintf(nil, "unused") != nil {
		t.Error("a hint appeared without an error to carry it")
	}
}

func TestAUsageErrorIsFoundBehindAHint(t *testing.T) {
	err := Hintf(Usagef("--name %q is invalid", "a b"), "choose another")
	if !IsUsage(err) || err.Error() != `--name "a b" is invalid` || ashlar.KindOf(err) != ashlar.Other {
		t.Errorf("got %q of kind %v", err, ashlar.KindOf(err))
	}
}
