// Package lockrun holds a named lock on behalf of another program: a child process ([Holder.Run]), a script that
// sends commands ([Hold]), or CTDB ([ServeCTDB]). Each tells that program when the lock is lost, and
// releases the lock before it returns.
package lockrun

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/client"
)

// unlockTimeout limits the release of a lock. After that the masters release it with the session.
const unlockTimeout = time.Second

// LostError means that the lock was lost while it was held, so another client may hold it now.
type LostError struct {
	lock   string
	detail string
}

func (e *LostError) Error() string { return "lock " + e.lock + " was lost" + e.detail }

func notRenewed(l *client.Lock) error {
	return &LostError{l.Name(), ": it could not be renewed with the masters in time"}
}

func unlock(l *client.Lock) error {
	ctx, cancel := context.WithTimeout(context.Background(), unlockTimeout)
	defer cancel()
	return l.Unlock(ctx)
}
