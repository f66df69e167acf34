//go:build integration

package guests

import (
	"strings"
	"testing"
	"time"
)

func TestAGuestDoesWhatItIsTold(t *testing.T) {
	g := Boot(t, "one", Options{})
	if got := g.Run("echo a; echo b >&2; hostname"); got != "a\nb\none" {
		t.Errorf("it said %q", got)
	}
	waits := g.Start("until [ -e /tmp/go ]; do sleep 0.05; done; exit 3")
	if got := g.Run("head -c 300000 /dev/zero | tr '\\0' x"); got != strings.Repeat("x", 300000) {
		t.Errorf("%d bytes of output", len(got))
	}
	if waits.Done() {
		t.Error("a command ended by itself")
	}
	g.Run("touch /tmp/go")
	if status, _ := waits.Status(20 * time.Second); status != 3 {
		t.Errorf("exit status %d", status)
	}
	g.Run("ping -c 1 -W 20 %s", Host)
}
