package socket_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Who does not read what was sent has a kernel that acknowledges it.
func TestAPeerThatDoesNotReadOwesNothing(t *testing.T) {
	c, _ := pair(t)
	b := make([]byte, 1<<20)
	var err error
	for err == nil { // until there is no room at either end
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		_, err = c.Write(b)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(10 * time.Second); ; <-tick.C {
		if owes, last := socket.Owes(c); !owes {
			return
		} else if time.Now().After(end) {
			t.Fatalf("it owes an acknowledgement; the last came %v ago", last)
		}
	}
}

// A program that reads nothing, as a paused virtual machine, is no machine that is gone:
// its kernel acknowledges.
func TestHowLongAnAcknowledgementIsOwed(t *testing.T) {
	const never = time.Hour
	d, start := socket.Debt{}, time.Unix(1, 0)
	for _, look := range []struct {
		at    time.Duration
		owes  bool
		last  time.Duration // ago
		owing time.Duration
	}{
		{0, false, never, 0},
		{1 * time.Second, true, never, 0},
		{2 * time.Second, true, never, time.Second},
		{4 * time.Second, true, 3*time.Second - 5*time.Millisecond, 3 * time.Second}, // not known exactly
		{5 * time.Second, true, 500 * time.Millisecond, 0},                           // it acknowledges some
		{6 * time.Second, true, 1500 * time.Millisecond, time.Second},
		{7 * time.Second, false, 500 * time.Millisecond, 0},
		{9 * time.Second, true, 2500 * time.Millisecond, 0},
	} {
		if got := d.Age(look.owes, look.last, start.Add(look.at)); got != look.owing {
			t.Errorf("after %v: owed for %v, want %v", look.at, got, look.owing)
		}
	}
}
