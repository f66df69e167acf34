//go:build !portable

package socket_test

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

func TestSilentConnectionsKeepNobodyOut(t *testing.T) {
	addr := listen(t, socket.NewAcceptor(2, 4, quiet))
	slow := dial(t, addr, "s") // has begun to say who it is
	var silent []net.Conn
	for range 50 {
		silent = append(silent, dial(t, addr, ""))
	}
	if got := answered(dial(t, addr, "new\n")); got != "new" {
		t.Errorf("who came last was told %q", got)
	}
	if _, err := io.WriteString(slow, "lo\n"); err != nil {
		t.Error(err)
	}
	if got := answered(slow); got != "slo" {
		t.Errorf("who was saying who it is was told %q", got)
	}
	if got := answered(silent[0]); got != "" {
		t.Errorf("the oldest silent one was told %q", got)
	}
	third := dial(t, addr, "3rd\n")
	if got := answered(third); got != "" {
		t.Errorf("one more than may be in was told %q", got)
	}
	_ = slow.Close()
	for end := time.Now().Add(time.Minute); answered(dial(t, addr, "4th\n")) != "4th"; {
		if time.Now().After(end) {
			t.Fatal("the place of one that is gone is not given to another")
		}
	}
}
