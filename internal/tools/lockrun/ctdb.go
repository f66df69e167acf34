package lockrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// A mutex helper reports to CTDB with one character on standard output. See cluster_mutex_helper.txt
// in the CTDB source.
const (
	ctdbHeld      = "0"
	ctdbContended = "1"
	ctdbFailed    = "3"
)

const (
	// parentEvery is how often the helper checks that ctdbd still runs.
	parentEvery = time.Second
	// tryTimeout limits the attempt to take the lock, including an election.
	tryTimeout = 15 * time.Second
)

// ErrContended means that another client holds CTDB's cluster lock.
var ErrContended = errors.New("another client holds the lock")

// ServeCTDB implements CTDB's mutex helper protocol. It opens a session with dial, tries once to take the
// named lock, and writes the result to out. It holds the lock until ctx ends or the parent process exits.
func ServeCTDB(ctx context.Context, dial func(context.Context) (*client.Client, error), name string, out io.Writer) (err error) {
	parent := os.Getppid()
	c, err := dial(ctx)
	if err != nil {
		fmt.Fprint(out, ctdbFailed)
		return err
	}
	defer func() {
		if errors.As(err, new(*LostError)) {
			return // CTDB learns of the loss only when this process exits
		}
		ctx, cancel := context.WithTimeout(context.Background(), unlockTimeout)
		defer cancel()
		_ = c.Close(ctx) // if it fails, the masters expire the session
	}()
	tctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	l, err := c.TryLock(tctx, name, client.EX)
	switch {
	case err != nil:
		fmt.Fprint(out, ctdbFailed)
		return err
	case l == nil:
		fmt.Fprint(out, ctdbContended)
		return ErrContended
	}
	if _, err = fmt.Fprint(out, ctdbHeld); err == nil {
		err = holdFor(ctx, parent, l)
	}
	if errors.As(err, new(*LostError)) {
		return err
	}
	if gone := unlock(l); err == nil && errors.Is(gone, ashlar.NoSession) {
		err = notRenewed(l)
	}
	return err
}

// holdFor returns when ctx ends, the parent process exits, or the lock is lost.
func holdFor(ctx context.Context, parent int, l *client.Lock) error {
	tick := time.NewTicker(parentEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.Lost():
			return notRenewed(l)
		case <-tick.C:
			if os.Getppid() != parent {
				return nil
			}
		}
	}
}
